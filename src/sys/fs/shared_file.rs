//! An open file that a process shares with its forked descendants, and that each of them can
//! replace for all.
//!
//! The file is a message in the queue of a socket pair (`SCM_RIGHTS`), with its identity as the
//! data. Peeking at the message gives a new descriptor, and receiving it closes the file. Unlike an
//! inherited descriptor, it therefore does not keep a deleted file alive in an idle child.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixDatagram;

use crate::sys::fs::close_on_fork::SavedNumber;
use crate::sys::fs::descriptor::duplicate_high;
use crate::sys::fs::file_id::FileId;

/// The most messages that one call removes. There is one, unless processes race or are killed.
const MESSAGES_MAX: usize = 16;
// SAFETY: only computes a size.
const RIGHTS_BYTES: usize = unsafe { libc::CMSG_LEN(size_of::<RawFd>() as u32) } as usize;

/// A control message with one descriptor.
#[repr(C)]
struct Rights {
    header: libc::cmsghdr,
    number: RawFd,
}

const _: () = assert!(std::mem::offset_of!(Rights, number) + size_of::<RawFd>() == RIGHTS_BYTES);

/// The threads of one process must not use this concurrently.
pub(crate) struct SharedFile {
    sender: SavedNumber,
    receiver: SavedNumber,
}

impl SharedFile {
    pub(crate) const fn new() -> Self {
        Self { sender: SavedNumber::new(), receiver: SavedNumber::new() }
    }

    /// Returns whether this process or an ancestor has called [`SharedFile::open`], and the
    /// sockets are still there.
    pub(crate) fn is_open(&self) -> bool {
        self.receiver.get().is_some()
    }

    /// Starts to share `file`, whose identity is `id`, with the children that are forked later.
    pub(crate) fn open(&self, file: BorrowedFd<'_>, id: FileId) -> io::Result<()> {
        // Other kernels give no descriptor to a process that only peeks.
        if !cfg!(target_os = "linux") {
            return Err(io::ErrorKind::Unsupported.into());
        }

        self.close();
        let (sender, receiver) = UnixDatagram::pair()?;
        send(sender.as_raw_fd(), file, id)?;
        save(&self.sender, sender.into())?;
        save(&self.receiver, receiver.into())
    }

    /// Closes this process's sockets. Other processes keep the file.
    pub(crate) fn close(&self) {
        self.sender.close();
        self.receiver.close();
    }

    /// Shares `file` instead of the current one. Does nothing unless this is open.
    pub(crate) fn replace(&self, file: BorrowedFd<'_>, id: FileId) {
        let Some((sender, _)) = self.sender.get() else { return };
        let Some((receiver, _)) = self.receiver.get() else { return };
        // The new file goes in first, so that other processes always find one.
        if receive_id(receiver, libc::MSG_PEEK) != Some(id) && send(sender, file, id).is_ok() {
            remove_while(receiver, |first| first != id);
        }
    }

    /// Closes the file for all processes, if it is `id`.
    pub(crate) fn remove(&self, id: FileId) {
        if let Some((receiver, _)) = self.receiver.get() {
            remove_while(receiver, |first| first == id);
        }
    }

    /// Returns the identity of the file.
    pub(crate) fn id(&self) -> Option<FileId> {
        let (receiver, _) = self.receiver.get()?;
        receive_id(receiver, libc::MSG_PEEK)
    }

    /// Returns a new descriptor of the file.
    pub(crate) fn get(&self) -> Option<File> {
        let (receiver, _) = self.receiver.get()?;
        let mut id = FileId::default();
        let mut rights = Rights::of(-1);
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        #[cfg(target_os = "linux")]
        let flags = flags | libc::MSG_CMSG_CLOEXEC;

        // SAFETY: the message points to buffers of the stated sizes.
        let peek = |message: &mut _| unsafe { libc::recvmsg(receiver, message, flags) };
        transfer(&mut id, &mut rights, peek).ok()?;
        if rights.header.cmsg_type != libc::SCM_RIGHTS || rights.number < 0 {
            return None;
        }

        // SAFETY: the kernel has just created the descriptor, which has no other owner.
        let file = unsafe { File::from_raw_fd(rights.number) };
        (FileId::of(&file.metadata().ok()?) == id).then_some(file)
    }
}

impl Rights {
    fn of(number: RawFd) -> Self {
        // SAFETY: the structure consists of integers.
        let mut rights: Self = unsafe { std::mem::zeroed() };
        rights.header.cmsg_len = RIGHTS_BYTES as _;
        rights.header.cmsg_level = libc::SOL_SOCKET;
        rights.header.cmsg_type = libc::SCM_RIGHTS;
        rights.number = number;
        rights
    }
}

/// Makes `saved` the owner of `socket`.
fn save(saved: &SavedNumber, socket: OwnedFd) -> io::Result<()> {
    let socket = File::from(duplicate_high(socket.as_fd()).unwrap_or(socket));
    let id = FileId::of(&socket.metadata()?);
    saved.set(socket.into_raw_fd(), id);
    Ok(())
}

fn send(sender: RawFd, file: BorrowedFd<'_>, mut id: FileId) -> io::Result<()> {
    // SAFETY: the message points to buffers of the stated sizes.
    let send = |message: &mut _| unsafe { libc::sendmsg(sender, message, libc::MSG_DONTWAIT) };
    transfer(&mut id, &mut Rights::of(file.as_raw_fd()), send)
}

/// Makes the system `call` with a message that has `id` as its data and `rights` as its control
/// data.
fn transfer(
    id: &mut FileId,
    rights: &mut Rights,
    call: impl FnOnce(&mut libc::msghdr) -> isize,
) -> io::Result<()> {
    let mut data = libc::iovec { iov_base: id.0.as_mut_ptr().cast(), iov_len: id.0.len() };
    // SAFETY: the structure consists of integers and pointers, which may be null.
    let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
    message.msg_iov = &raw mut data;
    message.msg_iovlen = 1;
    message.msg_control = std::ptr::from_mut(rights).cast();
    message.msg_controllen = size_of::<Rights>() as _;

    match call(&mut message) {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Returns the identity in the first message, without creating a descriptor.
fn receive_id(receiver: RawFd, flags: libc::c_int) -> Option<FileId> {
    let mut id = FileId::default();
    let flags = flags | libc::MSG_DONTWAIT;
    // SAFETY: the buffer has the stated size.
    let length = unsafe { libc::recv(receiver, id.0.as_mut_ptr().cast(), id.0.len(), flags) };
    (length >= 0).then_some(id)
}

fn remove_while(receiver: RawFd, is_obsolete: impl Fn(FileId) -> bool) {
    for _ in 0..MESSAGES_MAX {
        if !receive_id(receiver, libc::MSG_PEEK).is_some_and(&is_obsolete) {
            return;
        }
        receive_id(receiver, 0);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    fn id_of(file: &File) -> FileId {
        FileId::of(&file.metadata().expect("the file is open"))
    }

    #[test]
    fn the_latest_file_can_be_taken_repeatedly_until_it_is_removed() {
        let [first, second] = [(); 2].map(|()| tempfile::tempfile().unwrap());
        let shared = SharedFile::new();
        let current = || shared.get().as_ref().map(id_of);
        shared.replace(first.as_fd(), id_of(&first));
        assert_eq!(current(), None);
        shared.open(first.as_fd(), id_of(&first)).unwrap();
        assert_eq!([current(), current()], [Some(id_of(&first)); 2]);
        shared.replace(second.as_fd(), id_of(&second));
        shared.remove(id_of(&first));
        assert_eq!(current(), Some(id_of(&second)));
        shared.remove(id_of(&second));
        assert_eq!(current(), None);
        shared.close();
        assert!(!shared.is_open());
    }
}
