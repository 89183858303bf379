//! Parks a thread that calls `pthread_exit` while Rust frames are on its stack.
//!
//! Before version 3.14, CPython ends a daemon thread that way if it takes the GIL during
//! finalization. glibc then unwinds the stack, which aborts the process at the first Rust frame.
//! The thread can be anywhere below our code: in a `__str__`, a finalizer or a weakref callback.
//!
//! glibc runs a cleanup handler as soon as its buffer is outside the part of the stack that remains
//! to be unwound. A buffer on the heap therefore runs before any frame is touched. Other C
//! libraries do not unwind, and need no handler.

/// Makes the calling thread sleep forever instead of exiting, if it ever calls `pthread_exit` below
/// a frame of this shared library. It exits as usual from anywhere else.
///
/// A thread's first call allocates, and later ones only read a thread-local variable.
#[inline]
pub fn park_instead() {
    #[cfg(all(target_env = "gnu", not(miri)))]
    let _thread_is_ending = glibc::HANDLER.try_with(|_| ());
}

#[cfg(all(target_env = "gnu", not(miri)))]
mod glibc {
    use std::mem::MaybeUninit;
    use std::ptr;

    use libc::{c_int, c_void};

    type Routine = extern "C" fn(*mut c_void);
    type FrameVisitor = extern "C" fn(context: *mut c_void, argument: *mut c_void) -> c_int;

    /// `_URC_NO_REASON`, with which a [`FrameVisitor`] asks for the next frame.
    const CONTINUE: c_int = 0;

    /// `struct _pthread_cleanup_buffer` of `<pthread.h>`, a node in a thread's list of handlers.
    #[repr(C)]
    struct Buffer {
        routine: Option<Routine>,
        argument: *mut c_void,
        cancel_type: c_int,
        previous: *mut Buffer,
    }

    unsafe extern "C" {
        fn _pthread_cleanup_push(buffer: *mut Buffer, routine: Routine, argument: *mut c_void);
        fn _pthread_cleanup_pop(buffer: *mut Buffer, execute: c_int);
        fn _Unwind_Backtrace(visit: FrameVisitor, argument: *mut c_void) -> c_int;
        fn _Unwind_GetIP(context: *mut c_void) -> usize;
    }

    thread_local! {
        pub(super) static HANDLER: Handler = Handler::push();
    }

    /// A cleanup handler that stays registered until its thread ends. Removing it after each call
    /// would leave out the code that a binding generator puts around the call.
    pub(super) struct Handler(*mut Buffer);

    impl Handler {
        #[cold]
        fn push() -> Self {
            let argument = ptr::null_mut();
            let previous = ptr::null_mut();
            let buffer = Buffer { routine: None, argument, cancel_type: 0, previous };
            let buffer = Box::into_raw(Box::new(buffer));
            // SAFETY: the buffer stays allocated until `drop` has removed it from the list.
            unsafe { _pthread_cleanup_push(buffer, park_if_called_by_us, argument) };
            Self(buffer)
        }
    }

    impl Drop for Handler {
        fn drop(&mut self) {
            // SAFETY: the pointer is from `Box::into_raw`, and only this thread uses it.
            let mut buffer = unsafe { Box::from_raw(self.0) };
            // An earlier handler was on the stack, and its frame is gone by now.
            buffer.previous = ptr::null_mut();
            // SAFETY: this only empties the list of a thread that is ending.
            unsafe { _pthread_cleanup_pop(&raw mut *buffer, 0) };
        }
    }

    extern "C" fn park_if_called_by_us(_argument: *mut c_void) {
        let ours = module_at(park_if_called_by_us as Routine as usize);
        let modules = return_addresses().into_iter().map(module_at);
        // The innermost frames are those of this handler.
        let mut callers = modules.skip_while(|module| *module == ours);
        if callers.any(|module| module == ours) {
            loop {
                // SAFETY: it has no preconditions.
                unsafe { libc::pause() };
            }
        }
    }

    /// Returns an address for each frame of the calling thread, innermost first.
    fn return_addresses() -> Vec<usize> {
        extern "C" fn push(context: *mut c_void, addresses: *mut c_void) -> c_int {
            // SAFETY: the unwinder passes a valid context, and `addresses` is the vector below.
            unsafe { (*addresses.cast::<Vec<usize>>()).push(_Unwind_GetIP(context)) };
            CONTINUE
        }

        let mut addresses: Vec<usize> = Vec::new();
        // SAFETY: `push` uses its argument as that vector, and only during this call.
        unsafe { _Unwind_Backtrace(push, (&raw mut addresses).cast()) };
        addresses
    }

    /// Returns the base address of the executable or shared library that contains `address`.
    fn module_at(address: usize) -> Option<*mut c_void> {
        let mut info = MaybeUninit::<libc::Dl_info>::uninit();
        // SAFETY: the address is only looked up, and `info` has room for the result.
        if unsafe { libc::dladdr(address as *const c_void, info.as_mut_ptr()) } == 0 {
            return None;
        }
        // SAFETY: `dladdr` succeeded, so it filled in the structure.
        Some(unsafe { info.assume_init() }.dli_fbase)
    }
}
