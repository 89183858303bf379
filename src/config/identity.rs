//! Derives from a client's settings what its slots record about it, and which orphans it adopts.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

use crate::config::choices::Discovery;
use crate::config::destination::{Adopter, Destination, TLS_SUFFIX, routed};
use crate::config::option::Given;
use crate::config::route::route;
use crate::config::service::{Member, Service};
use crate::config::settings::Settings;
use crate::config::stored_url;
use crate::config::tenant_key::TenantKey;
use crate::outputs::local::LocalTarget;
use crate::outputs::transport::host::{authority, parse_host};
use crate::sys::fs::file::{self, Sync};

impl From<&Settings> for Destination {
    fn from(settings: &Settings) -> Self {
        let Settings { target, transport, .. } = settings;
        if let Some(place) = &settings.local.place {
            let (scheme, place) = match place {
                LocalTarget::File(path) => ("file".to_owned(), file_place(path)),
                LocalTarget::Stdout | LocalTarget::Stderr => {
                    (place.to_string(), format!("file=/dev/{place}"))
                }
            };
            let stream = settings.local.stream.map(|it| it.label()).unwrap_or_default();
            return Self { scheme, places: vec![place], stream };
        }

        let suffix = if target.tls { TLS_SUFFIX } else { "" };
        let scheme = format!("{}{suffix}", target.scheme.name);
        let hosts = target.hosts.iter();
        let places: Vec<String> = match transport.discovery {
            Discovery::Hosts => hosts.map(place).collect(),
            Discovery::Srv => hosts.map(|(name, _)| format!("srv={name}")).collect(),
            // The URL's hosts are used until the file can be read, so they count too.
            Discovery::File => {
                let file = transport.discovery_file.as_deref().map(file_place);
                hosts.map(place).chain(file).collect()
            }
            Discovery::ZooKeeper => {
                let path = &transport.discovery_path;
                hosts.map(|host| format!("zookeeper={}{path}", place(host))).collect()
            }
        };

        let route = route(settings);
        Self {
            scheme,
            places: places.iter().map(|place| routed(place, route.as_deref())).collect(),
            stream: String::new(),
        }
    }
}

impl From<&Settings> for Adopter {
    fn from(settings: &Settings) -> Self {
        let former = settings.spool.adoption_former_hosts.iter().flat_map(|text| text.split(','));
        let port = settings.target.port();
        let spelled =
            |text: &str| parse_host(text, port).map_or(text.to_owned(), |host| place(&host));

        let own = Destination::from(settings);
        // A plain former host matches only spools with our request path, query and tenant, or the
        // default ones. To match others, the entry must include their `/route=` suffix.
        let former = former.map(spelled).flat_map(|place| [routed(&place, own.route()), place]);

        // The environment may have been cleared since the client was opened.
        let member = settings.service.member(&settings.client.name);
        let key = member.and_then(|member| member.adopter.key.clone());

        Self {
            former: former.collect(),
            own,
            key,
            chosen_key: settings.client.behaviour.chosen_key.clone(),
            may_give_up_encryption: settings.spool.adoption_insecure_cleartext,
            outlives_power_cuts: settings.spool.sync != Sync::None,
        }
    }
}

/// Describes a client that has only the destination in `settings`.
pub(super) fn service_of_one(settings: &Settings, given: &Given, is_named: bool) -> Service {
    let mut adopter = Adopter::from(settings);
    adopter.key = TenantKey::of(settings, &adopter.own);

    let member = Member {
        name: settings.client.name.clone(),
        adopter,
        url: stored_url::of(settings, given),
        spool_dir: settings.spool.dir.clone(),
    };
    let opener = file::effective_user();
    Service { name: member.name.clone(), is_named, opener, members: vec![member] }
}

fn place((host, port): &(String, u16)) -> String {
    authority(host, *port)
}

/// Returns `file=` and the absolute `path`, which is how a stored destination names a file. Commas,
/// `%` and all bytes that are not visible ASCII characters are percent-encoded.
fn file_place(path: &Path) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b',').add(b'%');

    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    format!("file={}", percent_encode(path.as_os_str().as_bytes(), ESCAPED))
}
