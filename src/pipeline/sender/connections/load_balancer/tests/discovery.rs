//! Names and endpoints that change while batches flow.

use super::simulation::*;
use fastrand::Rng;

use crate::pipeline::sender::connections::load_balancer::server::ServerState;
use crate::pipeline::sender::connections::load_balancer::{
    Action, CloseReason, Endpoint, LoadBalancer, Options, Target,
};
use crate::primitives::ids::{EndpointId, Moment};

#[test]
fn slow_a_hundred_dns_changes_cause_no_loss_and_no_stall() {
    for seed in SEEDS {
        let mut network = Network::new(seed, 8);
        network.endpoints_by_id.insert(EndpointId(0), vec![0, 1, 2]);
        let options = Options { rebind_interval: Some(seconds(4)), ..Options::default() };
        network.add_host(options, milliseconds(25));
        network.run(seconds(5));
        network.hosts[0].longest_wait = seconds(0);
        let mut random = Rng::with_seed(seed);
        for _ in 0..100 {
            let first = random.usize(..8);
            let count = 2 + random.usize(..4);
            let answer = (0..count).map(|offset| (first + offset) % 8).collect();
            network.endpoints_by_id.insert(EndpointId(0), answer);
            network.run(seconds(5));
        }
        // All lanes have rebound since the last change, one after the other.
        network.run(seconds(10));
        let host = &network.hosts[0];
        assert_eq!(host.doubtful, 0, "seed {seed}: a removed address is drained, not cut");
        assert!(host.longest_wait <= milliseconds(100), "seed {seed}: {:?}", host.longest_wait);
        let mut used: Vec<usize> = host
            .balancer
            .lanes()
            .filter_map(|lane| lane.target)
            .map(|target| receiver_at(target.address))
            .collect();
        used.sort_unstable();
        let mut wanted = network.endpoints_by_id[&EndpointId(0)].clone();
        wanted.sort_unstable();
        assert_eq!(used, wanted, "seed {seed}");
        network.settle();
    }
}

#[test]
fn acknowledged_bytes_include_forgotten_servers() {
    let mut network = Network::new(SEEDS[0], 80);
    network.endpoints_by_id.insert(EndpointId(0), vec![0]);
    let options = Options { rebind_interval: Some(seconds(4)), ..Options::default() };
    network.add_host(options, milliseconds(100));
    for receiver in 0..80 {
        network.endpoints_by_id.insert(EndpointId(0), vec![receiver]);
        network.run(seconds(10));
    }
    let balancer = &network.hosts[0].balancer;
    let of_known: u64 = balancer.servers().map(|server| server.acknowledged.bytes).sum();
    assert!(balancer.acknowledged_bytes() > of_known);
}

#[test]
fn a_hanging_resolver_delays_only_the_rebinding_lane_by_one_second() {
    let mut network = Network::new(SEEDS[0], 4);
    let options = Options { rebind_interval: Some(seconds(4)), ..Options::default() };
    network.add_host(options, milliseconds(10));
    network.run(seconds(3));
    network.resolver_delay = seconds(30);
    network.hosts[0].longest_wait = seconds(0);
    network.run(seconds(30));
    let host = &network.hosts[0];
    assert!(host.longest_wait <= milliseconds(100), "{:?}", host.longest_wait);
    assert!(host.balancer.lanes().all(|lane| lane.rebinds >= 4), "lanes go on rebinding meanwhile");
}

#[test]
fn failed_lookups_keep_connections_and_are_retried_with_backoff() {
    let mut network = Network::new(SEEDS[1], 2);
    let options = Options { rebind_interval: Some(seconds(10)), ..Options::default() };
    network.add_host(options, milliseconds(50));
    network.run(seconds(5));
    network.endpoints_by_id.clear();
    let before = network.resolves;
    network.run(seconds(600));
    assert!(network.resolves - before <= 600 / 4, "{}", network.resolves - before);
    assert!(network.hosts[0].balancer.servers().all(|c| c.state == ServerState::Active));
    assert_eq!(network.hosts[0].doubtful, 0);
    network.settle();
}

#[test]
fn a_name_that_resolves_late_is_used_without_any_rebinding() {
    let mut network = Network::new(SEEDS[2], 2);
    network.endpoints_by_id.insert(EndpointId(0), vec![0]);
    network.endpoints_by_id.insert(EndpointId(1), Vec::new());
    network.add_host(Options::default(), milliseconds(50));
    network.run(seconds(60));
    network.endpoints_by_id.insert(EndpointId(1), vec![1]);
    network.run(seconds(15));
    let shares = network.shares_over(seconds(20));
    assert!(ratio(&shares) <= 1.2, "{shares:?}");
}

/// Discovery may give an endpoint's ID to another host while a lookup of the old host is pending.
/// That includes lookups that the connection pool starts without the load balancer's knowledge.
#[test]
fn a_lookup_result_for_an_endpoints_previous_host_is_ignored() {
    for was_known in [false, true] {
        let named = |host: &str| Endpoint { id: EndpointId(0), host: host.to_owned(), port: 9092 };
        let (former, present) = (named("former"), named("present"));
        let now = Moment(1);
        let mut balancer = LoadBalancer::new(now, Options::default(), 1);
        balancer.set_endpoints(now, std::slice::from_ref(&former)).unwrap();
        let resolve = Action::Resolve(EndpointId(0));
        assert_eq!(balancer.poll_action(), Some(resolve));
        if was_known {
            // The load balancer then has no lookup pending.
            balancer.handle_resolved(now, &former, &[address(0)]);
        }
        while balancer.poll_action().is_some() {}
        balancer.set_endpoints(now, std::slice::from_ref(&present)).unwrap();
        let actions: Vec<_> = std::iter::from_fn(|| balancer.poll_action()).collect();
        assert!(actions.contains(&resolve), "{was_known}: {actions:?}");
        assert_eq!(balancer.endpoint(EndpointId(0)), Some(&present));
        balancer.handle_resolved(now, &former, &[address(1)]);
        balancer.handle_resolve_failed(now, &former);
        assert_eq!(balancer.servers.addresses(), 0, "{was_known}");
        balancer.handle_resolved(now, &present, &[address(2)]);
        let servers = balancer.servers.iter();
        let known: Vec<_> = servers.filter(|(_, known)| known.removed_at.is_none()).collect();
        assert_eq!(known.len(), 1, "{was_known}");
        assert_eq!(known[0].0.address, address(2), "{was_known}");
    }
}

#[test]
fn kafka_mode_keeps_one_lane_per_endpoint_and_obeys_the_leaders() {
    let mut network = Network::new(SEEDS[3], 3);
    (0..3).for_each(|id| drop(network.endpoints_by_id.insert(EndpointId(id), vec![id as usize])));
    let options = Options { one_lane_per_endpoint: true, ..Options::default() };
    network.add_host(options, milliseconds(0));
    network.run(seconds(2));
    let now = network.now;
    let balancer = &mut network.hosts[0].balancer;
    let mut endpoints_of_lanes: Vec<u32> =
        balancer.lanes().filter_map(|lane| lane.target).map(|target| target.endpoint.0).collect();
    endpoints_of_lanes.sort_unstable();
    assert_eq!(endpoints_of_lanes, [0, 1, 2]);
    let batch = crate::pipeline::sender::connections::load_balancer::BatchReservation {
        token: 1,
        bytes: 1000,
        records: 1,
    };
    let lane = balancer.assign(now, batch, Some(&[EndpointId(2)]), |_| true).unwrap();
    let target = balancer.lanes().find(|view| view.id == lane).and_then(|view| view.target);
    assert_eq!(target, Some(Target { endpoint: EndpointId(2), address: address(2) }));
    assert_eq!(balancer.assign(now, batch, Some(&[EndpointId(7)]), |_| true), None);
    assert!(balancer.handle_acknowledged(now, lane, 1));
    // One broker is removed and another is added.
    balancer
        .set_endpoints(now, &endpoints([EndpointId(0), EndpointId(2), EndpointId(5)].iter()))
        .unwrap();
    network.endpoints_by_id.insert(EndpointId(5), vec![1]);
    network.run(seconds(20));
    let mut endpoints_of_lanes: Vec<u32> = network.hosts[0]
        .balancer
        .lanes()
        .filter_map(|lane| lane.target)
        .map(|target| target.endpoint.0)
        .collect();
    endpoints_of_lanes.sort_unstable();
    assert_eq!(endpoints_of_lanes, [0, 2, 5]);
}

#[test]
fn an_invalid_endpoint_list_is_rejected_as_a_whole() {
    let mut network = Network::new(SEEDS[0], 1);
    network.add_host(Options::default(), milliseconds(50));
    let now = network.now;
    let balancer = &mut network.hosts[0].balancer;
    let twice = [EndpointId(3), EndpointId(3)];
    let error = balancer.set_endpoints(now, &endpoints(twice.iter())).unwrap_err();
    assert_eq!(error.to_string(), "two endpoints are numbered 3: give each its own number");
    let many: Vec<EndpointId> = (0..2000).map(EndpointId).collect();
    assert!(balancer.set_endpoints(now, &endpoints(many.iter())).is_err());
    network.settle();
}

#[test]
fn a_preferred_endpoint_gets_a_second_for_tcp_and_half_the_timeout_for_tls() {
    let endpoint = Endpoint { id: EndpointId(0), host: "server".to_owned(), port: 9092 };
    let options = Options { connect_timeout: seconds(10), ..Options::default() };

    // In the last rows, the endpoint is like a Kafka broker whose bootstrap server is preferred.
    for (preferred, is_reached, expected) in [
        (EndpointId(0), false, (1, CloseReason::ReachDeadline)),
        (EndpointId(0), true, (5, CloseReason::ReachDeadline)),
        (EndpointId(1), true, (10, CloseReason::ConnectDeadline)),
        (EndpointId(1), false, (10, CloseReason::ConnectDeadline)),
    ] {
        let start = Moment(1);
        let mut balancer = LoadBalancer::new(start, options.clone(), 1);
        balancer.set_preferred(vec![preferred]);
        balancer.set_endpoints(start, std::slice::from_ref(&endpoint)).unwrap();
        balancer.handle_resolved(start, &endpoint, &[address(0)]);

        let mut now = start;
        let mut began = None;
        let reason = loop {
            match balancer.poll_action() {
                Some(Action::Connect { lane, .. }) => {
                    began.get_or_insert(now);
                    if is_reached {
                        balancer.handle_reached(now, lane);
                    }
                }
                Some(Action::Close { reason, .. }) => break reason,
                Some(Action::Resolve(_) | Action::Heartbeat { .. }) => {}
                None => {
                    now = balancer.poll_timeout().unwrap();
                    balancer.handle_timeout(now);
                }
            }
        };

        let waited = now.since(began.unwrap()).as_secs();
        assert_eq!((waited, reason), expected, "{preferred:?} {is_reached}");
    }
}
