//! Delivery through tinyproxy.

use std::net::TcpStream;
use std::process::{Command, Stdio};

use logdrive::{Client, Config};

use crate::support::certificates::{self, Authority};
use crate::support::endpoint::Endpoint;
use crate::support::peers::peer_dir;
use crate::support::process::Running;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{logdrive, reserved_address, tls, wait};

#[test]
fn tls_and_plain_connections_are_tunnelled_once_the_password_is_right() {
    let (env, proxy) = (TestEnv::new(), reserved_address());
    let config = format!("Listen {}\nPort {}\nBasicAuth alice wonder\n", proxy.ip(), proxy.port());
    std::fs::write(env.file("proxy.conf"), config).unwrap();
    let mut command = Command::new(peer_dir("tinyproxy").join("tinyproxy/usr/bin/tinyproxy"));
    let _proxy =
        Running::start(command.arg("-dc").arg(env.file("proxy.conf")).stdout(Stdio::null()));
    wait::until("the proxy listens", || TcpStream::connect(proxy).is_ok());

    let authority = Authority::new("authority");
    let receiver =
        tls::start(&env.receiver_dir(0), &tls::tls_arguments(&authority, env.disk(), "server"));
    let trust = format!("tls.ca_file={}", tls::bundle(&[&authority], env.file("ca")).display());
    let (http, password) = (Endpoint::start(|_| (200, String::new())), env.file("password"));
    for (scheme, server, options) in
        [("kafka+tls", receiver.address, &*trust), ("http", http.address, "")]
    {
        certificates::write(&password, "wrong\n");
        let options = format!(
            "proxy.url=http://{proxy}&proxy.username=alice&proxy.password_file={}\
             &credentials.reload_interval=100ms&{options}",
            password.display()
        );
        let url = env.url_with_scheme(scheme, &[server], &options);
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        client.info("record");
        wait::until("the proxy refuses", || {
            client.stats().sender.receivers.iter().any(|it| {
                it.address == format!("{server} via {proxy}")
                    && it.last_failure.contains("proxy.username")
            })
        });
        certificates::write(&password, "wonder\n");
        assert_eq!(client.close(wait::TIMEOUT).unwrap().sender.delivered, 1);
        let doctor = logdrive(&["doctor", &url]);
        assert!(doctor.status.success(), "{doctor:?}");
    }
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [b"record"]);
    let request = &http.requests()[0];
    assert!(request.contains(&format!("Host: {}\n", http.address)) && !request.contains("Basic"));
}
