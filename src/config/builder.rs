//! The typed builder. Its setters are generated from the option table.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::value::{Confidential, OptionValue, Printable, display_duration};
use crate::config::{Codec, Compression, Config, ConfigError, Directives, SpoolSync, URL};
use crate::outputs::local::RotationInterval;
use crate::primitives::event::Event;
use crate::primitives::warning::Warning;
use crate::record::Severity;

/// A chainable configuration with one typed method per option. Sizes are in bytes.
///
/// Setters override the URL, which overrides `LOGDRIVE_*` environment variables. The first invalid
/// value is reported by [`Builder::open`] or [`Builder::build`].
///
/// ```
/// use logdrive::config::{Codec, RingFull};
/// use std::time::Duration;
///
/// let client = logdrive::Client::builder()
///     .url("memory://")
///     .linger(Duration::from_millis(5))
///     .codec(Codec::Zstd)
///     .ring_full(RingFull::Block)
///     .ring_bytes_max(32 << 20)
///     .open()?;
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Debug, Default)]
#[must_use]
pub struct Builder {
    config: Config,
    error: Option<ConfigError>,
}

impl Builder {
    /// Sets the destination and any options in its query string. Defaults to `LOGDRIVE_URL`.
    pub fn url(self, url: &str) -> Self {
        self.set(URL, url)
    }

    /// Adds a destination that gets the same records. Its options are those in `url`, and
    /// `destination.NAME.OPTION`.
    pub fn destination(self, name: &str, url: &str) -> Self {
        self.set(&format!("destination.{name}.url"), url)
    }

    /// Sets an option by name, like [`Config::set`].
    pub fn set(mut self, name: &str, value: &str) -> Self {
        if self.error.is_none() {
            self.error = self.config.set(name, value).err();
        }
        self
    }

    /// See [`Config::on_warning`].
    pub fn on_warning(mut self, callback: impl Fn(&Warning) + Send + Sync + 'static) -> Self {
        self.config.on_warning(callback);
        self
    }

    /// See [`Config::on_event`].
    pub fn on_event(mut self, callback: impl Fn(&Event) + Send + Sync + 'static) -> Self {
        self.config.on_event(callback);
        self
    }

    /// Reads the environment and returns the validated configuration.
    ///
    /// # Errors
    /// The first invalid value, a missing URL, or conflicting options.
    pub fn build(mut self) -> Result<Config, ConfigError> {
        if let Some(error) = self.error {
            return Err(error);
        }

        self.config.load_environment(std::env::vars_os())?;
        self.config.check()?;
        Ok(self.config)
    }

    pub(super) fn set_typed(mut self, option: &'static str, text: Option<String>) -> Self {
        if let Some(text) = text {
            return self.set(option, &text);
        }

        self.error.get_or_insert(ConfigError::InvalidValue {
            option,
            value: "<not UTF-8>".to_owned(),
            allowed: "a UTF-8 path".to_owned(),
        });
        self
    }
}

macro_rules! option_values {
    ($([$($generics:tt)*] $type:ty: |$value:ident: $given:ty| $text:expr;)+) => {$(
        impl<$($generics)*> OptionValue<$type> for $given {
            fn into_option_text(self) -> Option<String> {
                let $value = self;
                Some($text.to_string())
            }
        }

        impl<$($generics)*> OptionValue<Option<$type>> for $given {
            fn into_option_text(self) -> Option<String> {
                OptionValue::<$type>::into_option_text(self)
            }
        }
    )+};
}

option_values! {
    [] bool: |flag: bool| flag;
    [] u32: |number: u32| number;
    [] u64: |number: u64| number;
    [] Duration: |duration: Duration| display_duration(duration);
    [] Severity: |severity: Severity| severity;
    [] Directives: |directives: Directives| directives;
    [] Directives: |text: &str| text;
    [S: AsRef<str>] String: |text: S| text.as_ref();
    [S: AsRef<str>] Confidential: |text: S| text.as_ref();
    [P: AsRef<Path>] PathBuf: |path: P| path.as_ref().to_str()?;
    [T, V: ToString] Printable<T>: |value: V| value;
    [] Compression: |codec: Codec| codec.name();
    [] Compression: |compression: Compression| match compression {
        Compression::Always(codec) => codec.name(),
        Compression::Auto => "auto",
    };
    [] RotationInterval: |interval: RotationInterval| match interval {
        RotationInterval::Every(span) => display_duration(span),
        RotationInterval::Months(count) => format!("{count}mo"),
    };
    [] SpoolSync: |sync: SpoolSync| match sync {
        SpoolSync::None => "none".to_owned(),
        SpoolSync::Batch => "batch".to_owned(),
        SpoolSync::Interval(interval) => display_duration(interval),
    };
}

impl<T: OptionValue<Severity>> OptionValue<Directives> for T {
    fn into_option_text(self) -> Option<String> {
        OptionValue::<Severity>::into_option_text(self)
    }
}

impl<T: OptionValue<Option<Duration>>> OptionValue<Option<RotationInterval>> for T {
    fn into_option_text(self) -> Option<String> {
        OptionValue::<Option<Duration>>::into_option_text(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Format;

    #[test]
    fn typed_setters_equal_their_string_forms() {
        let typed = Builder::default()
            .linger(Duration::from_micros(1500))
            .url("kafka://host/topic?linger=1s")
            .codec(Codec::Zstd)
            .codec_level(3)
            .format(Format::Ecs)
            .level(Severity::Warn)
            .spool_dir("/spool")
            .spool_sync(SpoolSync::Interval(Duration::from_secs(2)))
            .spool_bytes_max(8 << 30)
            .syslog_facility(3)
            .record_truncate(true)
            .redact("pin");
        let url = "kafka://host/topic?linger=1500us&codec=zstd&codec.level=3&format=ecs&level=warn\
            &spool.dir=/spool&spool.sync=2s&spool.bytes_max=8GiB&syslog.facility=3\
            &record.truncate=true&redact=pin";
        let settings = |builder: Builder| builder.build().unwrap().settings().unwrap();
        assert_eq!(settings(typed), settings(Builder::default().url(url)));
    }

    #[test]
    fn the_rotation_interval_is_a_duration_or_months() {
        let file = || Builder::default().url("file:///a");
        let read = |builder: Builder| builder.build().unwrap().settings().unwrap().local.rotation();
        let (hour, month) = (Duration::from_secs(3600), RotationInterval::Months(1));
        assert_eq!(
            read(file().rotate_interval(hour)).interval,
            Some(RotationInterval::Every(hour))
        );
        assert_eq!(read(file().rotate_interval(month)).interval, Some(month));
    }

    #[test]
    fn level_accepts_directives() {
        let client = |builder: Builder| builder.build().map(|it| it.settings().unwrap().client);
        let from_url = client(Builder::default().url("memory://?level=warn,db=debug")).unwrap();
        assert_eq!(from_url.level, Severity::Warn);
        assert_eq!(from_url.directives.to_string(), "warn,db=debug");
        let typed = |text: &str| client(Builder::default().url("memory://").level(text));
        assert_eq!(typed("db=off").unwrap().directives.to_string(), "trace,db=off");
        assert_eq!(typed("shop=debug").unwrap().directives.to_string(), "info,shop=debug");
        assert_eq!(typed("").unwrap().directives.to_string(), "trace");
        let error = typed("info,db=loud").unwrap_err().to_string();
        assert!(error.contains("`db=loud`: the level must be"), "{error}");
    }

    #[test]
    fn the_first_invalid_value_is_reported() {
        let error = Builder::default().workers(65).name("a/b").url("memory://").build();
        assert!(matches!(error, Err(ConfigError::InvalidValue { option: "workers", .. })));
    }
}
