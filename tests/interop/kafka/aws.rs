//! AWS's signatures against botocore, AWS's MSK signer behind Apache Kafka, and moto.

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::kafka::peers::{LONG_SESSION, Peer, consume};
use crate::support::aws::{diagnose, ship, succeed};
use crate::support::peers::{peer_dir, scripts_dir};
use crate::support::renewal::{Renewal, assert_exactly_once};
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, reserved_address, wait};

const LIFETIME: Duration = Duration::from_secs(6);
const HOUR: Duration = Duration::from_secs(3600);
const OPTIONS: &str = "aws.credentials=environment&backoff.max=1s";
const REGION: (&str, &str) = ("AWS_REGION", "eu-west-1");

fn amazon(env: &TestEnv, lifetime: Duration) -> Peer {
    fs::write(env.file("token"), "made-up").unwrap();
    let mut command = Command::new(peer_dir("aws").join("aws/bin/python"));
    command.env_clear().env("AWS_EC2_METADATA_DISABLED", "true").env("HOME", env.disk());
    command.arg(scripts_dir().join("amazon.py")).arg(lifetime.as_secs().to_string());
    Peer::start(command.arg(REGION.1).arg(env.file("documents")))
}

/// These variables override all others from which a key could come.
fn web_identity<'a>(sts: &'a str, role: &'a str, token: &'a str) -> [(&'a str, &'a str); 6] {
    [
        REGION,
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_ENDPOINT_URL_STS", sts),
        ("AWS_ROLE_ARN", role),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token),
    ]
}

fn run_with_renewals(env: &TestEnv, amazon: &mut Peer, url: &str) {
    let sts = format!("http://{}/sts", amazon.bootstrap);
    let token = env.file("token");
    let variables = &web_identity(&sts, "shop", token.to_str().unwrap());
    let renewal = Renewal { url, variables, lifetime: LIFETIME };
    renewal.run(|is_up| _ = amazon.execute(if is_up { "up" } else { "down" }));
    assert!(amazon.execute("count").ends_with(" 0"), "a signature was wrong");
}

/// Starts a broker that takes MSK's tokens, and ends a session when its key expires.
fn msk(env: &TestEnv, amazon: &Peer) -> Peer {
    let mut javac = Command::new("javac");
    javac.args(["-proc:none", "-cp"]).arg(peer_dir("kafka-4").join("kafka-4/libs/*"));
    javac.arg("-d").arg(env.disk()).arg(scripts_dir().join("MskValidator.java"));
    assert!(javac.status().unwrap().success());

    let listener = "listener.name.sasl_plaintext.oauthbearer.sasl";
    let login = format!(
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
         unsecuredLoginStringClaim_sub=\"x\" url=\"http://{}/msk\";",
        amazon.bootstrap
    );
    let settings = [
        LONG_SESSION,
        "test.listeners=SASL_PLAINTEXT",
        &format!("test.classes={}", env.disk().display()),
        "sasl.enabled.mechanisms=OAUTHBEARER",
        "connections.max.reauth.ms=3600000",
        &format!("{listener}.jaas.config={login}"),
        &format!("{listener}.server.callback.handler.class=MskValidator"),
    ];
    Peer::kafka("kafka-4", 1, &settings)
}

#[test]
fn msk_gets_each_line_once_and_the_tools_log_in_too() {
    let env = TestEnv::new();
    let mut amazon = amazon(&env, LIFETIME);
    let mut kafka = msk(&env, &amazon);
    kafka.execute("create logs 2 1");
    kafka.execute("create relayed 1 1");
    let brokers = kafka.execute("where SASL_PLAINTEXT");
    let url = format!("kafka://{brokers}/logs?{OPTIONS}&sasl.insecure_cleartext=true");

    run_with_renewals(&env, &mut amazon, &url);
    assert_exactly_once(consume(&kafka.bootstrap, "logs").into_iter().map(|it| it.value).collect());

    let url = &url.replace("/logs", "/relayed");
    let container = format!("http://{}/container", amazon.bootstrap);
    let variables = [REGION, ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &container)];
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.env_clear().envs(variables).env("LOGDRIVE_RING_DIR", env.ring_dir());
    let relay = ReceiverProcess::start_as(
        command,
        reserved_address(),
        &env.receiver_dir(0),
        &["--forward", url],
    );
    ship(&env, &format!("receivers://{}/relayed", relay.address), &[]);
    wait::until("it is relayed", || succeed(&env, &["cat", url], &variables).contains("record\n"));
    // Without `watermarks.topic`, the tails are unknown.
    let mut verify = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    let verified = verify.env_clear().envs(variables).args(["verify", url]).output().unwrap();
    assert_eq!(verified.status.code(), Some(3), "{verified:?}");
    diagnose(&env, &format!("{url}&aws.region=us-east-1"), &variables, "and the region");
}

#[test]
fn serverless_gets_each_line_once() {
    let env = TestEnv::new();
    let mut amazon = amazon(&env, LIFETIME);
    let options = format!("{OPTIONS}&aws.service=aoss&elasticsearch.ids=false");
    let url = format!("elasticsearch://{}/logs?{options}", amazon.bootstrap);

    run_with_renewals(&env, &mut amazon, &url);

    let text = fs::read_to_string(env.file("documents")).unwrap();
    let documents = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    assert_exactly_once(documents.filter_map(|it| Some(it["message"].as_str()?.into())).collect());
}

#[test]
fn botocore_signs_generated_requests_alike() {
    const REQUESTS: usize = 100;
    let env = TestEnv::new();
    let mut amazon = amazon(&env, HOUR);
    let container = format!("http://{}/container", amazon.bootstrap);
    let source = [REGION, ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &container)];
    let mut random = fastrand::Rng::with_seed(1);
    let mut text = |count: usize, pieces: &str| {
        let pieces = Vec::from_iter(pieces.split('|'));
        String::from_iter((0..count).map(|_| pieces[random.usize(..pieces.len())]))
    };

    for _ in 0..REQUESTS {
        let scheme = text(1, "otlp|elasticsearch");
        let codec = text(1, "none|gzip");
        let path = format!("/{}", text(6, "|/|/|/.|/..|a|Z|%20|%2f|%C3%A9|+|*|~|:|@|=|,"));
        let query = text(12, "|&|&a=|&a-=|=|a|B|+| |%2b|%7E|%|é|*|/|,|;");
        let name = text(1, "X-Amz-Meta|x-amz-date-x|x-aws-log-group|Other");
        let host = text(1, "|,Host:store.example");
        let headers = format!("{name}:a{}b{host}", text(4, "| |  |/|B|\""));
        let request = [
            ("LOGDRIVE_HTTP_PATH", &*path),
            ("LOGDRIVE_HTTP_QUERY", &query),
            ("LOGDRIVE_HTTP_HEADERS", &headers),
        ];
        println!("{request:?}");
        let url = format!("{scheme}://{}/logs?{OPTIONS}&codec={codec}", amazon.bootstrap);
        ship(&env, &url, &[&source[..], &request].concat());
    }

    // The doctor also reads the index's settings.
    let url = format!("elasticsearch://{}/logs?{OPTIONS}", amazon.bootstrap);
    succeed(&env, &["doctor", "--within=1m", &url], &source);
    assert_eq!(amazon.execute("count"), format!("{} 0", REQUESTS + 2));
    diagnose(&env, &format!("{url}&aws.region=us-east-1"), &source, "and the region");
}

#[test]
fn moto_takes_a_web_identity_and_refuses_a_wrong_secret() {
    let env = TestEnv::new();
    let mut amazon = amazon(&env, HOUR);
    let answer = amazon.execute("moto");
    let [moto, role, key] = Vec::from_iter(answer.split(' '))[..] else { panic!("{answer}") };
    // It has no bulk or OTLP endpoint, but this call takes any JSON object.
    let url = format!(
        "http://{moto}/?{OPTIONS}&aws.service=logs&codec=none&http.headers=\
         X-Amz-Target:Logs_20140328.DescribeLogGroups,Content-Type:application/x-amz-json-1.1"
    );

    let token = env.file("token");
    ship(&env, &url, &web_identity(&format!("http://{moto}"), role, token.to_str().unwrap()));

    let wrong = [REGION, ("AWS_ACCESS_KEY_ID", key), ("AWS_SECRET_ACCESS_KEY", "made-up")];
    diagnose(&env, &url, &wrong, "SignatureDoesNotMatch");
}
