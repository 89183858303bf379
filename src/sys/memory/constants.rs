//! Tells a program's string literals from text that it has built at run time.

#[cfg(all(target_os = "linux", target_pointer_width = "64", not(miri)))]
pub(crate) use elf::{contains, prepare};

#[cfg(not(all(target_os = "linux", target_pointer_width = "64", not(miri))))]
pub(crate) fn prepare() {}

#[cfg(not(all(target_os = "linux", target_pointer_width = "64", not(miri))))]
pub(crate) fn contains(_text: &[u8]) -> bool {
    false
}

#[cfg(all(target_os = "linux", target_pointer_width = "64", not(miri)))]
mod elf {
    use std::ffi::{c_int, c_void};
    use std::mem::MaybeUninit;
    use std::slice;
    use std::sync::atomic::{AtomicPtr, Ordering};

    use libc::{Elf64_Ehdr, Elf64_Phdr};

    const PAGE_BYTES_MIN: usize = 4096;

    /// `_dl_find_object` of glibc 2.35, or null. The loader's other queries all take its lock.
    static FIND_OBJECT: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());

    type FindObject = unsafe extern "C" fn(*const u8, *mut Object) -> c_int;

    /// glibc's `struct dl_find_object`.
    #[repr(C)]
    struct Object {
        flags: u64,
        start: *const Elf64_Ehdr,
        end: *const c_void,
        /// The first member of the object's `link_map`.
        bias: *const u64,
        rest: [u64; 12],
    }

    /// Extends [`contains`] to shared objects, if the C library allows. Takes the loader's lock.
    pub(crate) fn prepare() {
        // SAFETY: the name is NUL-terminated.
        let function = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"_dl_find_object".as_ptr()) };
        if function.is_null() {
            // SAFETY: only clears this thread's error state, which the host must not see.
            unsafe { libc::dlerror() };
        }
        // Relaxed: it points to code, and publishes nothing.
        FIND_OBJECT.store(function, Ordering::Relaxed);
    }

    /// Returns whether `text` is known to be in a read-only segment. Async-signal-safe.
    pub(crate) fn contains(text: &[u8]) -> bool {
        if text.is_empty() {
            return false;
        }
        let flags = flags_in_executable(text).or_else(|| flags_in_shared_object(text));
        flags.is_some_and(|flags| flags & libc::PF_W == 0)
    }

    fn flags_in_executable(text: &[u8]) -> Option<u32> {
        // SAFETY: Linux passes both entries to every program, and the headers stay mapped.
        let segments = unsafe {
            let first = libc::getauxval(libc::AT_PHDR) as *const Elf64_Phdr;
            slice::from_raw_parts(first, libc::getauxval(libc::AT_PHNUM) as usize)
        };

        let own = segments.iter().find(|segment| segment.p_type == libc::PT_PHDR);
        let address = segments.as_ptr().addr() as u64;
        flags_in(segments, own.map_or(0, |own| address.wrapping_sub(own.p_vaddr)), text)
    }

    fn flags_in_shared_object(text: &[u8]) -> Option<u32> {
        // Relaxed: see `prepare`.
        let function = FIND_OBJECT.load(Ordering::Relaxed);
        // SAFETY: it is null or a function of this type.
        let find = unsafe { std::mem::transmute::<*mut c_void, Option<FindObject>>(function) }?;

        let mut object = MaybeUninit::<Object>::zeroed();
        // SAFETY: the address is only looked up, and `object` has room for the result.
        if unsafe { find(text.as_ptr(), object.as_mut_ptr()) } != 0 {
            return None;
        }
        // SAFETY: all bit patterns are valid.
        let object = unsafe { object.assume_init() };
        if !object.start.addr().is_multiple_of(PAGE_BYTES_MIN) {
            return None;
        }

        // SAFETY: the object holds `text`, so its first page and its `link_map` are in place.
        let (header, bias) = unsafe { (&*object.start, *object.bias) };
        let offset = header.e_phoff as usize;
        let count = usize::from(header.e_phnum);
        let end = offset.checked_add(count * size_of::<Elf64_Phdr>())?;
        // A linker script can leave the headers unmapped.
        if !header.e_ident.starts_with(b"\x7fELF") || end > PAGE_BYTES_MIN {
            return None;
        }

        // SAFETY: the program headers are within the first page, and ELF aligns them.
        let segments =
            unsafe { slice::from_raw_parts(object.start.byte_add(offset).cast(), count) };
        flags_in(segments, bias, text)
    }

    /// Returns the flags of the segment that holds `text`, in a module that was moved by `bias`.
    fn flags_in(segments: &[Elf64_Phdr], bias: u64, text: &[u8]) -> Option<u32> {
        let address = (text.as_ptr().addr() as u64).wrapping_sub(bias);
        let mut loaded = segments.iter().filter(|segment| segment.p_type == libc::PT_LOAD);
        let found = loaded.find(|it| address.wrapping_sub(it.p_vaddr) < it.p_memsz)?;
        Some(found.p_flags)
    }
}
