//! Installs all of the library's signal handlers, and passes each signal on to the application.
//!
//! Our handler takes over the mask and flags of the action that it replaces, so that the
//! application's handler runs as it would without ours. A second handler, the *stand-in*, replaces
//! only the default action of SIGTERM and SIGHUP. It has no state, so it can come and go.
//!
//! Invariants:
//!
//! * The default action and `SA_RESETHAND` apply only while our handler is the installed one. A
//!   later handler that calls ours would have called the previous handler, or nothing.
//! * A signal that the application survives changes no action.

use std::cell::Cell;
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::atomic::{AtomicBool, Ordering};

use libc::{SIG_DFL, SIG_IGN, c_int, c_void, siginfo_t};
use once_cell::race::OnceBox;

use crate::sys::memory::guard;
use crate::sys::signal::stack_canary::{Mark, StackCanary, Vantage};
use crate::sys::signal::{signal_stack, signals};
use crate::sys::{errno, os};

const FAULTS: [c_int; 4] = [libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE];
const STOP_REQUESTS: [c_int; 2] = [libc::SIGTERM, libc::SIGINT];
/// The signals that get the stand-in. SIGINT is not among them, because ncurses and an embedded
/// Python handle it only if they find the default action.
const WITH_STAND_IN: [c_int; 2] = [libc::SIGTERM, libc::SIGHUP];

/// Flags without a meaning for our signals, by which another copy of the library knows our action.
const OWN_FLAGS: c_int = libc::SA_NOCLDSTOP | libc::SA_NOCLDWAIT;
/// The `si_errno` with which a copy of the library passes on its role as the installed handler.
const HANDED_OVER: c_int = 0x6c64;
/// How often a later handler may pass us the very same fault. It then relies on us to end the
/// process, as it would have done itself if it had found the default action.
const REPEATS_MAX: u32 = 16;
/// The room that a second signal frame and our handler need on a signal stack.
const NESTED_HANDLER_BYTES: usize = 16 << 10;

/// Which signals run the hooks. SIGABRT does if it has its default action.
#[derive(Clone, Copy)]
pub(crate) struct Selection {
    /// SIGSEGV, SIGBUS, SIGILL and SIGFPE.
    pub(crate) faults: bool,
    /// SIGTERM and SIGINT, and SIGABRT also if it has a handler. Libraries such as glog check
    /// whether that is still the installed one before they abort.
    pub(crate) stop_requests: bool,
}

/// They run with the asynchronous signals blocked, and must not panic.
pub(crate) struct Hooks {
    /// Runs before the previous action, unless `terminated` takes its place.
    pub(crate) before: fn(),
    /// Runs if the application's handler returns.
    pub(crate) after: fn(),
    /// Runs when a crash signal with this number is certain to end the process.
    pub(crate) crashed: fn(u8),
    /// Runs when SIGTERM or SIGINT is certain to end the process.
    pub(crate) terminated: fn(),
}

/// What became of the application's handler that ours has called on this thread.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handler {
    None,
    Running,
    /// It has left with `siglongjmp`.
    Left,
}

/// One of the signals that can have our handler.
struct Slot {
    signal: c_int,
    /// The action that ours has replaced.
    previous: OnceBox<libc::sigaction>,
    /// Whether that action has `SA_RESETHAND`, and has been used.
    is_spent: AtomicBool,
    has_hooks: AtomicBool,
}

/// The arguments of our handler.
#[derive(Clone, Copy)]
struct Delivery {
    info: *mut siginfo_t,
    context: *mut c_void,
    /// Whether the pointers are valid. A later handler without `SA_SIGINFO` has none to pass on.
    has_info: bool,
    /// Whether our handler is the installed one.
    is_direct: bool,
}

static HOOKS: OnceBox<Hooks> = OnceBox::new();
static STAND_IN_HOOK: OnceBox<fn()> = OnceBox::new();
static SLOTS: [Slot; 7] = [
    Slot::new(libc::SIGSEGV),
    Slot::new(libc::SIGBUS),
    Slot::new(libc::SIGILL),
    Slot::new(libc::SIGFPE),
    Slot::new(libc::SIGABRT),
    Slot::new(libc::SIGTERM),
    Slot::new(libc::SIGINT),
];

thread_local! {
    /// Set while the application's handler runs between our hooks.
    static HANDLER: Mark = const { Mark::new() };
    /// The signal that is blocked for as long as that handler runs, or 0.
    static BLOCKED: Cell<c_int> = const { Cell::new(0) };
    /// A hash of the registers at the latest fault that a later handler has passed to us.
    static LAST_FAULT: Cell<u64> = const { Cell::new(0) };
    static REPEATS: Cell<u32> = const { Cell::new(0) };
}

/// Returns the name of `signal` if it means a crash.
pub(crate) fn crash_name(signal: u64) -> Option<&'static str> {
    match c_int::try_from(signal).ok()? {
        libc::SIGSEGV => Some("SIGSEGV"),
        libc::SIGBUS => Some("SIGBUS"),
        libc::SIGILL => Some("SIGILL"),
        libc::SIGFPE => Some("SIGFPE"),
        libc::SIGABRT => Some("SIGABRT"),
        _ => None,
    }
}

/// Installs the handler of SIGBUS. Without it, an I/O error in one of our mappings kills the
/// application.
pub(crate) fn install_guard() {
    guard::prepare();
    if let Some(slot) = Slot::of(libc::SIGBUS) {
        slot.install();
    }
}

/// Makes the selected signals call `hooks`. Ignored signals stay ignored.
pub(crate) fn install_hooks(hooks: Hooks, selection: Selection) {
    let _installed_before = HOOKS.set(Box::new(hooks));

    for slot in &SLOTS {
        let is_selected = slot.signal == libc::SIGABRT
            || (selection.faults && FAULTS.contains(&slot.signal))
            || (selection.stop_requests && STOP_REQUESTS.contains(&slot.signal));
        // Relaxed: the flag guards no data.
        if !is_selected || slot.has_hooks.load(Ordering::Relaxed) {
            continue;
        }

        replace_action(slot.signal, is_stand_in, &default_action());
        let Some(action) = signals::action_of(slot.signal) else { continue };
        let is_left_alone = slot.signal == libc::SIGABRT && !selection.stop_requests;
        if action.sa_sigaction == SIG_DFL || (is_function(&action) && !is_left_alone) {
            // Relaxed: as above.
            slot.has_hooks.store(true, Ordering::Relaxed);
            slot.install();
        }
    }
}

/// Makes SIGTERM and SIGHUP call `hook` before they end the process, if they have their default
/// action. The hook runs as [`Hooks`] do.
pub(crate) fn install_stand_in(hook: fn()) {
    // Such a process gets these signals only if it has a handler, which would interrupt its calls.
    if is_init_process() {
        return;
    }

    STAND_IN_HOOK.get_or_init(|| Box::new(hook));
    crate::sys::module::pin();

    let mut action = default_action();
    action.sa_sigaction = stand_in_handler();
    // Go's threads require the alternate stack.
    action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK | libc::SA_RESTART | OWN_FLAGS;

    // With the flag, the application's one-shot handler has begun, and the next signal must kill.
    let is_unhandled = |action: &libc::sigaction| {
        action.sa_sigaction == SIG_DFL && action.sa_flags & libc::SA_RESETHAND == 0
    };
    for signal in WITH_STAND_IN {
        // ncurses restores the terminal at SIGTERM only if it has found the default action.
        if signal != libc::SIGTERM || !is_interactive() {
            replace_action(signal, is_unhandled, &action);
        }
    }
}

fn is_interactive() -> bool {
    let _errno = errno::save();
    // SAFETY: the call takes no pointers, and accepts a closed descriptor.
    [libc::STDIN_FILENO, libc::STDOUT_FILENO]
        .iter()
        .all(|number| unsafe { libc::isatty(*number) } == 1)
}

/// Restores the default action wherever the stand-in is still installed.
pub(crate) fn remove_stand_in() {
    if STAND_IN_HOOK.get().is_none() {
        return;
    }
    for signal in WITH_STAND_IN {
        replace_action(signal, is_stand_in, &default_action());
    }
}

pub(super) fn is_stand_in(action: &libc::sigaction) -> bool {
    action.sa_sigaction == stand_in_handler()
}

/// Returns the state of the application's handler on the calling thread. [`Handler::Left`] is
/// returned only once.
pub(crate) fn on_this_thread() -> Handler {
    HANDLER.with(|mark| {
        if !mark.is_set() {
            return Handler::None;
        }

        let is_unblocked = BLOCKED.get() != 0 && !signals::is_blocked(BLOCKED.get());
        if !is_unblocked && !mark.is_abandoned(Vantage::here()) {
            return Handler::Running;
        }
        mark.clear();
        Handler::Left
    })
}

impl Slot {
    const fn new(signal: c_int) -> Self {
        Self {
            signal,
            previous: OnceBox::new(),
            is_spent: AtomicBool::new(false),
            has_hooks: AtomicBool::new(false),
        }
    }

    fn of(signal: c_int) -> Option<&'static Self> {
        SLOTS.iter().find(|slot| slot.signal == signal)
    }

    /// Installs our handler, unless that has been done before.
    fn install(&self) {
        if self.previous.get().is_some() {
            return;
        }

        crate::sys::module::pin();
        let Some(previous) = signals::action_of(self.signal) else { return };
        if self.previous.set(Box::new(previous)).is_err() {
            return;
        }

        let mut action = previous;
        action.sa_sigaction = our_handler();
        // The kernel would remove our handler together with the application's.
        action.sa_flags &= !libc::SA_RESETHAND;
        action.sa_flags |= libc::SA_SIGINFO | OWN_FLAGS;
        if !is_function(&previous) {
            // After a stack overflow, only the alternate stack has room.
            action.sa_flags |= libc::SA_ONSTACK | libc::SA_RESTART;
        }
        set_action(self.signal, &action);
    }

    fn hooks(&self) -> Option<&'static Hooks> {
        // Relaxed: the flag guards no data.
        HOOKS.get().filter(|_| self.has_hooks.load(Ordering::Relaxed))
    }

    /// Does what the action that ours has replaced would have done.
    fn apply_previous(&self, delivery: Delivery) {
        let Some(previous) = self.previous.get() else { return };
        let is_one_shot = delivery.is_direct && previous.sa_flags & libc::SA_RESETHAND != 0;
        // Relaxed: the swap only elects one delivery.
        let is_spent = is_one_shot && self.is_spent.swap(true, Ordering::Relaxed);
        if is_function(previous) && !is_spent {
            return self.call(previous, delivery);
        }

        // The kernel kills a process for a fault even if it ignores the signal.
        let is_fault = FAULTS.contains(&self.signal) && delivery.is_fault();
        if previous.sa_sigaction == SIG_IGN && !is_fault {
            return;
        }

        if delivery.is_direct && STOP_REQUESTS.contains(&self.signal) && !is_init_process() {
            return self.apply_default(false);
        }

        self.run_hook(|hooks| (hooks.before)());
        let may_be_fault = is_fault || (FAULTS.contains(&self.signal) && !delivery.has_info);
        if delivery.is_direct || (may_be_fault && is_endless(delivery)) {
            self.apply_default(is_fault);
        }
        self.run_hook(|hooks| (hooks.after)());
    }

    fn apply_default(&self, is_fault: bool) {
        if !is_fault && is_init_process() {
            return;
        }

        self.note_death();
        set_action(self.signal, &default_action());

        // Returning repeats a faulting access, but any other signal must be raised again.
        if !is_fault || !matches!(self.signal, libc::SIGBUS | libc::SIGSEGV) {
            raise_again(self.signal);
        }
    }

    /// Calls the application's handler between our hooks.
    fn call(&self, previous: &libc::sigaction, delivery: Delivery) {
        let canary = StackCanary::new();
        canary.erase();
        let is_outermost = self.hooks().is_some() && on_this_thread() != Handler::Running;
        self.run_hook(|hooks| (hooks.before)());
        if is_outermost {
            BLOCKED.set(if signals::is_blocked(self.signal) { self.signal } else { 0 });
            HANDLER.with(|mark| mark.set(&canary));
        }

        let abort_action = if FAULTS.contains(&self.signal) { make_room_for_abort() } else { None };
        delivery.pass_to(previous, self.signal);
        if let Some(ours) = &abort_action {
            set_action(libc::SIGABRT, ours);
        }

        // A crash handler restores the default action, and then returns or raises the signal.
        let is_default = |action: libc::sigaction| action.sa_sigaction == SIG_DFL;
        if self.hooks().is_some()
            && signals::action_of(self.signal).is_some_and(is_default)
            && (delivery.is_fault() || signals::is_pending(self.signal))
        {
            self.note_death();
        }

        if is_outermost {
            HANDLER.with(Mark::clear);
            self.run_hook(|hooks| (hooks.after)());
        }
    }

    fn note_death(&self) {
        if crash_name(self.signal as u64).is_some() {
            self.run_hook(|hooks| (hooks.crashed)(self.signal as u8));
        } else if !is_init_process() {
            self.run_hook(|hooks| (hooks.terminated)());
        }
    }

    fn run_hook(&self, call: impl Fn(&Hooks)) {
        if let Some(hooks) = self.hooks() {
            signal_stack::on_temporary_stack(&mut || call(hooks));
        }
    }
}

impl Delivery {
    /// `handler` is the address of the function that has got these arguments.
    fn new(handler: usize, signal: c_int, info: *mut siginfo_t, context: *mut c_void) -> Self {
        let installed = signals::action_of(signal);
        let is_ours = installed.is_none_or(|action| action.sa_sigaction == handler);
        let has_info =
            !info.is_null() && installed.is_none_or(|it| it.sa_flags & libc::SA_SIGINFO != 0);
        let mut delivery = Self { info, context, has_info, is_direct: is_ours };
        delivery.is_direct |= delivery.info().is_some_and(|info| info.si_errno == HANDED_OVER);
        delivery
    }

    fn info(&self) -> Option<&siginfo_t> {
        // SAFETY: the kernel has filled in the structure for a handler with `SA_SIGINFO`.
        self.has_info.then(|| unsafe { &*self.info })
    }

    fn is_fault(&self) -> bool {
        self.info().is_some_and(|info| os::is_fault(info.si_code))
    }

    /// Calls the handler of `action`, which the kernel has reported for `signal`.
    fn pass_to(self, action: &libc::sigaction, signal: c_int) {
        type WithInfo = extern "C" fn(c_int, *mut siginfo_t, *mut c_void);
        if action.sa_flags & libc::SA_SIGINFO == 0 {
            // SAFETY: the application has installed it as a handler of this kind.
            let handler: extern "C" fn(c_int) = unsafe { std::mem::transmute(action.sa_sigaction) };
            return handler(signal);
        }

        if self.has_info {
            let is_handed_over = self.is_direct && action.sa_flags & OWN_FLAGS == OWN_FLAGS;
            // SAFETY: the structure is valid, and belongs to this delivery.
            let code = unsafe { &mut (*self.info).si_errno };
            if is_handed_over || *code == HANDED_OVER {
                *code = if is_handed_over { HANDED_OVER } else { 0 };
            }
        }

        // SAFETY: the application has installed it as a handler of this kind.
        let handler: WithInfo = unsafe { std::mem::transmute(action.sa_sigaction) };
        handler(signal, self.info, self.context);
    }
}

fn our_handler() -> usize {
    let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = handle;
    handler as usize
}

extern "C" fn handle(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    let delivery = Delivery::new(our_handler(), signal, info, context);
    if signal == libc::SIGBUS && delivery.info().is_some_and(guard::absorbs) {
        return;
    }
    if let Some(slot) = Slot::of(signal) {
        slot.apply_previous(delivery);
    }
}

fn stand_in_handler() -> usize {
    let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = stand_in;
    handler as usize
}

extern "C" fn stand_in(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    // A forked child inherits the handler, and may be the first process of a new namespace.
    if !Delivery::new(stand_in_handler(), signal, info, context).is_direct || is_init_process() {
        return;
    }

    if let Some(hook) = STAND_IN_HOOK.get() {
        signal_stack::on_temporary_stack(&mut || hook());
    }
    set_action(signal, &default_action());
    raise_again(signal);
}

/// The kernel discards a signal with the default action that is sent to such a process.
fn is_init_process() -> bool {
    std::process::id() == 1
}

/// Raises the signal that is being handled, once it has its default action.
fn raise_again(signal: c_int) {
    // After `ppoll` or `sigsuspend`, a handler returns to a mask that blocks its signal. A crash
    // stays pending until the return, so that the core dump shows where it happened.
    if WITH_STAND_IN.contains(&signal) || STOP_REQUESTS.contains(&signal) {
        signals::unblock(signal);
    }
    raise(signal);
}

fn raise(signal: c_int) {
    // SAFETY: sends a signal to this thread.
    unsafe { libc::raise(signal) };
}

fn default_action() -> libc::sigaction {
    // SAFETY: all zeros is the default action.
    unsafe { MaybeUninit::zeroed().assume_init() }
}

/// Installs `action` if the present one `is_replaceable`.
fn replace_action(
    signal: c_int,
    is_replaceable: fn(&libc::sigaction) -> bool,
    action: &libc::sigaction,
) {
    if !signals::action_of(signal).is_some_and(|present| is_replaceable(&present)) {
        return;
    }

    let mut replaced = default_action();
    // SAFETY: as in `set_action`, and `replaced` has room for the result.
    let has_replaced = unsafe { libc::sigaction(signal, action, &raw mut replaced) } == 0;
    // Another thread may have installed its handler since the check.
    if has_replaced && !is_replaceable(&replaced) {
        set_action(signal, &replaced);
    }
}

fn is_function(action: &libc::sigaction) -> bool {
    ![SIG_DFL, SIG_IGN].contains(&action.sa_sigaction)
}

fn set_action(signal: c_int, action: &libc::sigaction) {
    // SAFETY: the handler is the application's own, or ours, which is never unloaded. A failure
    // changes nothing.
    unsafe { libc::sigaction(signal, action, ptr::null_mut()) };
}

/// Counts a fault that a later handler has passed to us, and returns whether the thread keeps
/// repeating it with the same registers.
fn is_endless(delivery: Delivery) -> bool {
    /// On every processor, the registers take at least this much of the machine context.
    const REGISTER_BYTES: usize = 128;
    // Without the registers, the depth of the stack has to do.
    let mut hash = (&raw const delivery).addr() as u64;
    if delivery.has_info && !delivery.context.is_null() && cfg!(target_os = "linux") {
        let offset = std::mem::offset_of!(libc::ucontext_t, uc_mcontext);
        // SAFETY: the kernel has stored the registers there.
        let registers =
            unsafe { delivery.context.byte_add(offset).cast::<[u8; REGISTER_BYTES]>().read() };
        hash = twox_hash::XxHash32::oneshot(0, &registers).into();
    }

    let is_same = LAST_FAULT.replace(hash) == hash;
    REPEATS.set(if is_same { REPEATS.get() + 1 } else { 0 });
    REPEATS.get() >= REPEATS_MAX
}

/// Gives SIGABRT its previous action if the signal stack has no room for ours, and returns ours.
///
/// The application's handler of a fault may call `abort`, as Rust's does after a stack overflow. If
/// a second handler did not fit, its fault would restart the first for ever.
fn make_room_for_abort() -> Option<libc::sigaction> {
    let previous = Slot::of(libc::SIGABRT)?.previous.get()?;
    if signal_stack::room()? >= NESTED_HANDLER_BYTES {
        return None;
    }

    let ours = signals::action_of(libc::SIGABRT).filter(|it| it.sa_sigaction == our_handler())?;
    set_action(libc::SIGABRT, previous);
    Some(ours)
}
