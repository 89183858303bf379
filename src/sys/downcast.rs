//! Recognizes numbers and strings behind a type parameter that has no bounds, not even `'static`.
//!
//! Selecting by trait instead would decide the type of `let ratio = 0.5` at the log call.

#![allow(unsafe_code, reason = "`Any` requires `'static`")]

use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::Arc;

/// A type that [`Erased::get`] can return.
///
/// # Safety
/// The type has no lifetime parameters, because type IDs do not distinguish them.
pub(crate) unsafe trait LifetimeFree: 'static {}

macro_rules! lifetime_free {
    ($($type:ty)+) => {$(
        // SAFETY: none of the types below has a lifetime parameter.
        unsafe impl LifetimeFree for $type {}
    )+};
}

lifetime_free!(bool f32 f64 str String Box<str> Arc<str>);
lifetime_free!(i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize);

/// A reference to a value of any type `T`, stored with the type's ID so that `Erased::get` can
/// downcast it. Unlike `dyn Any`, it does not require `T: 'static`. The optimizer resolves the type
/// comparisons at compile time.
#[derive(Clone, Copy)]
pub(crate) struct Erased<'r, 'a> {
    id: TypeId,
    reference: *const (),
    borrow: PhantomData<&'r &'a ()>,
}

impl<'r, 'a> Erased<'r, 'a> {
    #[inline(always)]
    pub(crate) fn new<T: ?Sized>(value: &'r &'a T) -> Self {
        let reference = std::ptr::from_ref(value).cast();
        Self { id: typeid::of::<T>(), reference, borrow: PhantomData }
    }

    /// Returns the value as a `&U` if its original type is `U`, `&U`, `&mut U` or `&&U`.
    #[inline(always)]
    pub(crate) fn get<U: LifetimeFree + ?Sized>(self) -> Option<&'a U> {
        // SAFETY: each branch reads `reference` as the type that it has, apart from the lifetimes
        // of inner references. Those outlive 'a, or `&'a T` could not exist.
        unsafe {
            if self.id == TypeId::of::<U>() {
                Some(*self.reference.cast::<&'a U>())
            } else if self.id == TypeId::of::<&U>() {
                Some(**self.reference.cast::<&'a &'a U>())
            } else if self.id == TypeId::of::<&mut U>() {
                Some(&***self.reference.cast::<&'a &'a mut U>())
            } else if self.id == TypeId::of::<&&U>() {
                Some(***self.reference.cast::<&'a &'a &'a U>())
            } else {
                None
            }
        }
    }
}
