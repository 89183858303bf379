//! An optional index in the form of one integer, which fits into an atomic.

/// An index plus 1, or 0 for none. Zeroed memory thus holds links that lead nowhere.
#[derive(Clone, Copy)]
pub(crate) struct Link<T>(pub(crate) T);

/// An unsigned integer that can hold a [`Link`].
pub(crate) trait LinkWord: Copy {
    const ZERO: Self;

    fn plus_one(self) -> Self;
    fn minus_one(self) -> Option<Self>;
}

impl<T: LinkWord> Link<T> {
    pub(crate) const NONE: Self = Self(T::ZERO);

    /// Returns the link to `index`, which must be below the maximum of its type.
    #[inline(always)]
    pub(crate) fn to(index: T) -> Self {
        Self(index.plus_one())
    }

    /// Returns the index that the link leads to, if any.
    #[inline(always)]
    pub(crate) fn index(self) -> Option<T> {
        self.0.minus_one()
    }
}

macro_rules! link_words {
    ($($word:ty),*) => {$(
        impl LinkWord for $word {
            const ZERO: Self = 0;

            #[inline(always)]
            fn plus_one(self) -> Self {
                self + 1
            }

            #[inline(always)]
            fn minus_one(self) -> Option<Self> {
                self.checked_sub(1)
            }
        }
    )*};
}

link_words!(u16, u32, u64);
