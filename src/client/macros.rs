//! The logging macros. They expand to calls of the functions in `statement`.
//!
//! The expansion must compile wherever `println!` does: it uses only absolute paths, sets no lint
//! level, evaluates all expressions before it creates a value that is not `Send`, and adds no
//! trait bound to a format argument.

/// Logs optional attributes and a message in the syntax of [`format!`].
///
/// `log` is a [`Client`](crate::Client) or a [`Logger`](crate::Logger). Expressions are evaluated
/// once, and only if the severity is enabled.
///
/// | Attribute | Value |
/// |---|---|
/// | `name = value`, `http.status = value`, `"any name" = value` | a [`ToValue`](crate::ToValue) |
/// | `name = %value`, `name:% = value` | its `Display` text |
/// | `name = ?value`, `name:? = value` | its `Debug` text |
/// | `name`, `%name`, `?name` | the variable or field of that name |
///
/// `key: value,` before the attributes sets the record's key, a string or bytes. Records with the
/// same key go to the same Kafka partition, in order.
///
/// A comma or semicolon precedes the message. Formatting is deferred if the arguments are numbers,
/// booleans or strings, and the placeholders are like `{}`, `{name}`, `{0}`, `{:.2}`, `{:<10}`
/// or, for an unsigned number, `{:08x}`. Otherwise, a message of more than 1,024 bytes allocates.
///
/// Typed outputs also get the file, the line and named arguments such as `{id}`. With `{id:?}`,
/// that applies only to numbers, booleans and strings.
///
/// # Errors
///
/// Those of [`Logger::log`](crate::Logger::log), and `InvalidArgument` if formatting fails.
///
/// ```
/// # use logdrive::{Client, Severity};
/// # let log = Client::for_tests()?;
/// let (id, ms) = (4711, 2.5);
/// logdrive::log!(log, Severity::Info, "order {} took {} ms", id, ms)?;
/// logdrive::warn!(log, status = 200, tags = ["gift"], "order {id} took {ms:.2} ms");
/// assert_eq!(log.logged()[1].text, "order 4711 took 2.50 ms");
/// # Ok::<(), logdrive::Error>(())
/// ```
#[macro_export]
macro_rules! log {
    ($log:expr, $severity:expr, key: $key:expr, $($statement:tt)+) => {
        match (&$log, $severity) {
            (__log, __severity) if __log.is_enabled(__severity) => match __log.keyed(&$key) {
                __keyed => $crate::statement::normalize!(
                    [$crate::log_attributes!] [__keyed __severity] $($statement)+
                ),
            },
            _ => ::core::result::Result::Ok(()),
        }
    };
    ($log:expr, $severity:expr $(, $($statement:tt)*)?) => {
        match (&$log, $severity) {
            (__log, __severity) if __log.is_enabled(__severity) => $crate::statement::normalize!(
                [$crate::log_attributes!] [__log __severity] $($($statement)*)?
            ),
            _ => {
                // Without this hint, the compiler loads the level twice.
                $crate::statement::cold_path();
                ::core::result::Result::Ok(())
            }
        }
    };
}

/// Parses the attributes of a `log!` call, one per recursive step, and collects them in the
/// bracketed list at the front of its input.
///
/// For example, `user = %id` becomes `(__value (user) display id)`. The parts are a variable to
/// bind the value to, the attribute's name, the method of `statement::Buffer` that converts the
/// value, and the value's expression.
#[doc(hidden)]
#[macro_export]
macro_rules! log_attributes {
    (@[$($done:tt)*] $name:tt % $value:expr $(, $($rest:tt)*)?) => {
        $crate::log_attributes!([$($done)* (__value $name display $value)] $($($rest)*)?)
    };
    (@[$($done:tt)*] $name:tt ? $value:expr $(, $($rest:tt)*)?) => {
        $crate::log_attributes!([$($done)* (__value $name debug $value)] $($($rest)*)?)
    };
    (@[$($done:tt)*] $name:tt $value:expr $(, $($rest:tt)*)?) => {
        $crate::log_attributes!([$($done)* (__value $name value $value)] $($($rest)*)?)
    };
    ($done:tt $name:tt $(. $part:ident)* $(: $sigil:tt)? = $($rest:tt)+) => {
        $crate::log_attributes!(@$done ($name $(. $part)*) $($sigil)? $($rest)+)
    };
    ($done:tt $($name:ident).+ $(: $sigil:tt)?, $($rest:tt)+) => {
        $crate::log_attributes!(@$done ($($name).+) $($sigil)? $($name).+, $($rest)+)
    };
    ($done:tt $sigil:tt $($name:ident).+ $(, $($rest:tt)*)?) => {
        $crate::log_attributes!(@$done ($($name).+) $sigil $($name).+, $($($rest)*)?)
    };
    ($done:tt) => {
        $crate::log_attributes!($done "")
    };
    ($done:tt $format:expr $(, $argument:expr)* $(,)?) => {
        $crate::statement::arrange!([$crate::log_arranged!] [$done] $format $($argument)*)
    };
}

/// Generates the call-site descriptor and the logger call for a parsed `log!` invocation.
///
/// The expansion works from any macro or module, even if the crate is renamed:
///
/// ```
/// use logdrive as renamed;
/// macro_rules! log_twice {
///     ($log:expr, $format:literal, $other:expr, $name:ident = $value:expr) => {{
///         let id = "the macro's";
///         renamed::info!($log, $format, $other, $name = $value);
///         renamed::info!($log, "{id} {}", $other);
///     }};
/// }
/// mod inner {
///     pub fn log(log: &logdrive::Client, id: u32) {
///         logdrive::info!(log, concat!("{}", " of {a}"), id, a = 2.5);
///     }
/// }
/// let (log, id) = (logdrive::Client::for_tests()?, 7);
/// log_twice!(log, "{id} {a} {}", id * 2, a = 1 + 1);
/// inner::log(&log, id);
/// let texts: Vec<_> = log.logged().into_iter().map(|record| record.text).collect();
/// assert_eq!(texts, ["7 2 14", "the macro's 14", "7 of 2.5"]);
/// # Ok::<(), logdrive::Error>(())
/// ```
///
/// As with [`format!`], unknown names, missing or unused arguments, and values without `Display`
/// are compile errors.
///
/// ```compile_fail,E0425
/// # let log = logdrive::Client::for_tests()?;
/// logdrive::info!(log, "{missing}");
/// # Ok::<(), logdrive::Error>(())
/// ```
/// ```compile_fail
/// # let log = logdrive::Client::for_tests()?;
/// logdrive::info!(log, "{} {}", 1);
/// # Ok::<(), logdrive::Error>(())
/// ```
/// ```compile_fail
/// # let log = logdrive::Client::for_tests()?;
/// logdrive::info!(log, "{}", 1, 2);
/// # Ok::<(), logdrive::Error>(())
/// ```
/// ```compile_fail,E0277
/// # let log = logdrive::Client::for_tests()?;
/// logdrive::info!(log, "{}", std::path::Path::new("/tmp"));
/// # Ok::<(), logdrive::Error>(())
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! log_arranged {
    ([$log:ident $severity:ident $(($value:ident $key:tt $convert:ident $attribute:expr))*]
        ($($format:tt)*)
        [$(($variable:ident $given:expr))*]
        [$(($name:literal $function:ident $argument:ident))*]
    ) => {
        match ($(&$attribute,)* $(&$given,)*) {
            ($($value,)* $($variable,)*) => $log.log_site(
                $severity,
                {
                    static SITE: $crate::statement::Site = $crate::statement::Site::in_module(
                        $crate::log_arranged!(@descriptor ($($format)*) [$($name)*] [$($key)*]),
                        ::core::module_path!(),
                    );
                    &SITE
                },
                &[
                    $($crate::statement::$function(&$argument),)*
                    $($crate::statement::Buffer::empty().$convert($value),)*
                ],
            ),
        }
    };
    ([$log:ident $severity:ident $(($value:ident $key:tt $convert:ident $attribute:expr))*]
        ($($format:tt)*)
        [$(($variable:ident $given:expr))*]
        [$(($name:literal $function:ident $argument:ident))*]
        [$(($passed:ident $($label:ident)?))*]
    ) => {
        match ($(&$attribute,)* $(&$given,)*) {
            ($($value,)* $($variable,)*) => $log.log_site_formatted(
                $severity,
                {
                    static SITE: $crate::statement::Site = $crate::statement::Site::in_module(
                        $crate::log_arranged!(@descriptor ($($format)*) ["" $($name)*] [$($key)*]),
                        ::core::module_path!(),
                    );
                    &SITE
                },
                ::core::format_args!($($format)* $(, $($label =)? *$passed)*),
                [
                    $crate::statement::Argument::Null,
                    $($crate::statement::$function(&$argument),)*
                    $($crate::statement::Buffer::empty().$convert($value),)*
                ],
            ),
        }
    };
    ([$log:ident $severity:ident $(($value:ident $key:tt $convert:ident $attribute:expr))*]
        $format:tt
        [$(($variable:ident $given:expr))*]
        $named:tt
        $passed:tt
        [$(($name:literal $check:ident $argument:ident))*]
    ) => {
        match ($(&$attribute,)* $(&$given,)*) {
            ($($value,)* $($variable,)*) if true $(&& $crate::statement::$check(&$argument))* => {
                $crate::log_arranged!(
                    [$log $severity $(($value $key $convert *$value))*]
                    $format
                    [$(($variable *$variable))*]
                    [$(($name scalar_or_null $argument))*]
                )
            }
            ($($value,)* $($variable,)*) => $crate::log_arranged!(
                [$log $severity $(($value $key $convert *$value))*]
                $format
                [$(($variable *$variable))*]
                $named
                $passed
            ),
        }
    };
    (@descriptor ($($format:tt)*) [$($name:literal)*] [$($key:tt)*]) => {
        $crate::statement::descriptor(
            $($format)*,
            &[$($name),*],
            &[$($name,)* $($crate::statement::attribute_name! $key,)*],
            (::core::file!(), ::core::line!()),
        )
    };
}

/// Defines a macro for each severity.
macro_rules! levels {
    ($dollar:tt $($name:ident $severity:ident,)+) => {$(
        #[doc = concat!("As [`log!`](crate::log!) at ", stringify!($severity), ".")]
        /// It logs a message with optional attributes, and returns no result.
        ///
        /// Refused records are counted in [`Client::stats`](crate::Client::stats).
        ///
        /// ```
        /// # let log = logdrive::Client::for_tests()?;
        #[doc = concat!("logdrive::", stringify!($name), r#"!(log, user = "ada", "order {}", 7);"#)]
        /// assert_eq!(log.logged()[0].text, "order 7");
        /// # Ok::<(), logdrive::Error>(())
        /// ```
        #[macro_export]
        macro_rules! $name {
            ($dollar log:expr $dollar(, $dollar($dollar statement:tt)*)?) => {{
                $crate::statement::ignore_counted($crate::log!(
                    $dollar log, $crate::Severity::$severity, $dollar($dollar($dollar statement)*)?
                ));
            }};
        }
    )+};
}

levels! { $
    trace Trace,
    debug Debug,
    info Info,
    warn Warn,
    error Error,
    fatal Fatal,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::{Severity, TestClient};

    /// Asserts that a statement yields the same text as `format!`, both when it is formatted in the
    /// call and when formatting is deferred.
    macro_rules! assert_same {
        ($logs:ident, $($statement:tt)+) => {
            for log in &$logs {
                assert_eq!(crate::log!(log, Severity::Info, $($statement)+), Ok(()));
                let logged = log.logged();
                assert_eq!(logged[0].text, format!($($statement)+));
            }
        };
    }

    fn logs() -> [TestClient; 2] {
        [TestClient::without_statements().unwrap(), TestClient::silent().unwrap()]
    }

    #[test]
    fn a_statement_has_the_text_of_format() {
        let logs = logs();
        let (order, name, path) = (4711_u32, "ada".to_owned(), std::path::Path::new("/tmp"));
        assert_same!(logs, "nothing");
        assert_same!(logs, "{}", name);
        assert_same!(logs, "{}{}", 'x', true);
        assert_same!(logs, "order {} of {} took {} ms", order, &name, 2.25);
        assert_same!(logs, "order {order} of {name:>5} {}", -7_i8,);
        assert_same!(logs, "{{}} {} {} {b} {0}", 1, 2, b = i128::MIN);
        assert_same!(logs, "{{{}}} {a:.2}{b:.0} {{", 1, a = 2.345, b = -0.5);
        assert_same!(logs, "{:.3} {:.1} {:.99} {:.5}", "größer", 7, 1e300, 'x');
        assert_same!(logs, "{:?} {}", path, path.display());
        assert_same!(logs, "{} {} {}", "long ".repeat(100), u64::MAX, i64::MIN);
        assert_same!(logs, "{} {}", "too long for a statement ".repeat(200), 1);
        assert_same!(logs, "{} {} {} {}", f32::MAX, f64::NAN, -0.0, f64::INFINITY);
        assert_same!(
            logs,
            "{}{}{}{}{}{}{}{}{}{}{}{}{}{}{}{}{}",
            1,
            2,
            3,
            4,
            5,
            6,
            7,
            8,
            9,
            10,
            11,
            12,
            13,
            14,
            15,
            16,
            17
        );
        error!(logs[0], "order {}", order);
        assert_eq!(logs[0].logged()[0].severity, Severity::Error);
    }

    #[test]
    fn names_are_captured_and_placeholders_may_be_in_any_order() {
        let logs = logs();
        let (id, ms, r#type, größe) = (4711_u32, 2.345, "gift", 3_u8);
        assert_same!(logs, "order {id} took {ms:.2} ms, {id}");
        assert_same!(logs, "{type} {id} {} {}", 'x', ms);
        assert_same!(logs, "{b} {type} {a}{{{c}}}", a = 1, b = id, c = -ms);
        assert_same!(logs, "{type}{}", id == 4711, r#type = r#type);
        assert_same!(logs, "{1} {id} {0} {1}", id + 1, "one",);
        assert_same!(logs, "{id:>7} {ms:?} {größe} {} {0}", 1);
        assert_same!(logs, r#"{id} "\{ms}" \u"#);
        assert_same!(
            logs,
            "\u{e9} {id} \x7b{ {ms} \\ \"{}\" \
            {ms}",
            5
        );
    }

    #[test]
    fn a_statement_can_have_a_key() {
        for log in logs() {
            let (user, key) = ("ada".to_owned(), 7);
            for _ in 0..3 {
                info!(log, key: user, "paid {}", 5);
                info!(log, key: b"k", cents = 5, "paid {:?}", [5]);
                info!(log, key: format!("{user}1"), "from {}", std::net::Ipv4Addr::LOCALHOST);
                info!(log, key:% = user, key, "attributes");
                info!(log, key:?, "attribute");
                let found = log.logged().into_iter().map(|it| (it.key, it.text));
                let expected = [
                    (Some("ada"), "paid 5"),
                    (Some("k"), "paid [5]"),
                    (Some("ada1"), "from 127.0.0.1"),
                    (None, "attributes"),
                    (None, "attribute"),
                ];
                let expected = expected.map(|(key, text)| (key.map(Into::into), text.to_owned()));
                assert_eq!(Vec::from_iter(found), expected);
            }
        }
    }

    #[test]
    fn a_formatter_can_log() {
        let log = TestClient::silent().unwrap();
        let noisy = std::fmt::from_fn(|out| {
            log.info("inner");
            out.write_str("outer")
        });
        log.write(Severity::Info, format_args!("{noisy}")).unwrap();
        assert_eq!(Vec::from_iter(log.logged().into_iter().map(|it| it.text)), ["inner", "outer"]);
    }

    #[test]
    fn arguments_are_evaluated_once_and_not_at_all_below_the_level() {
        for log in logs() {
            let mut evaluated = 0;
            let mut next = || {
                evaluated += 1;
                evaluated
            };
            log.set_level(Severity::Warn);
            info!(log, "{} {:>3}", next(), next());
            warn!(log, "{} {}", next(), next());
            warn!(log, "{} {:>3}", next(), next());
            let texts: Vec<_> = log.logged().into_iter().map(|record| record.text).collect();
            assert_eq!(texts, ["1 2", "3   4"]);
        }
    }

    #[test]
    fn padded_placeholders_have_the_text_of_format_for_every_type() {
        let logs = logs();
        let (address, name) = (std::net::Ipv4Addr::LOCALHOST, "größer");
        assert_same!(
            logs,
            "{:7}|{:<7}|{:>7}|{:07}|{:<07}|{:9.3}",
            name,
            name,
            name,
            name,
            name,
            name
        );
        assert_same!(logs, "{:7}|{:>7}|{:07}|{:7.2}", true, false, true, true);
        assert_same!(
            logs,
            "{:8}|{:08}|{:<8.1}|{:08.2}",
            0.1_f32,
            -2.5_f32,
            f32::NAN,
            f64::INFINITY
        );
        assert_same!(logs, "{:x}|{:6X}|{:x}", -1_i8, -2_i32, u128::MAX);
        assert_same!(logs, "{:>12}|{:3}|{:45}", address, 'x', i128::MIN);
        assert_same!(logs, "{name:>8}|{n:04x}|{n:5}", n = 255_u8);
    }

    #[test]
    fn padded_scalars_are_deferred() {
        let log = TestClient::silent().unwrap();
        for _ in 0..1000 {
            info!(log, "{:99}{:99x}{:>99}{:99.1}", 1, 2_u8, "", 0.5);
        }
        // The text would fill 24 chunks.
        assert!(log.used_chunks() < 8, "{}", log.used_chunks());
    }

    proptest! {
        #[test]
        fn padded_numbers_are_written_as_format_does(
            unsigned: u64,
            signed: i64,
            shift in 0..64,
            text in "[a-cü]{0,12}",
        ) {
            let logs = logs();
            let (u, s) = (unsigned >> shift, signed >> shift);
            let f = s as f64 / 1000.0;
            assert_same!(logs, "{u:5}|{u:<5}|{u:05}|{u:<05}|{u:08x}|{u:X}|{u:<9x}|{u:>9X}|{u:6.2}");
            assert_same!(logs, "{s:5}|{s:<5}|{s:05}|{s:>05}|{text:6}|{text:>6}|{text:6.3}");
            assert_same!(logs, "{f:10.4}|{f:<10.4}|{f:010.1}|{f:9}|{f:09}|{f:>7.0}");
        }

        #[test]
        fn numbers_are_written_as_format_does(
            bits: u64,
            signed: i64,
            decimals in 0..5,
            digits in -9_999_999_999_999_999_i64..9_999_999_999_999_999,
        ) {
            let logs = logs();
            let measured = digits as f64 / 10_f64.powi(decimals);
            let small = (digits >> 30) as f64 / 10_f64.powi(decimals);
            let any = f64::from_bits(bits);
            assert_same!(logs, "{} {} {} {} {}", bits, signed, measured, small, any);
            assert_same!(logs, "{:.0} {:.1} {:.2} {:.3}", any, measured, small, signed);
        }
    }
}
