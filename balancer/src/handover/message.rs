//! Messages between two processes of one balancer. They may be of different versions, so new variants must be added at
//! the end.

use pontoon_model::{BalancerName, wire};
use pontoon_proto::BalancerAck;
use serde::{Deserialize, Serialize};

/// From a process that takes over, or from `balancer reload`.
#[wire(kind = 804, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HandoverRequest {
    /// Refused. It only keeps the numbers of the others.
    Take {
        /// Must match the running balancer: two balancers on one data folder are a mistake.
        name: BalancerName,
    },
    /// The new process is ready and cannot fail any more. The running one must freeze its table and write it to disk.
    Prepared,
    /// The new process accepts connections; the running one must stop accepting.
    Serving,
    /// The tables on disk have changed.
    Written,
    /// Asks the running process to start a successor and hand over to it.
    Reload,
    /// Asks for the sockets. Those of TCP ports ([`Purpose::Port`]) follow after [`Self::Prepared`].
    TakeWithPorts { name: BalancerName },
}

/// From the running process.
#[wire(kind = 805, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HandoverReply {
    /// File descriptors, which are sent along with the message.
    Sockets {
        /// In the same order.
        purposes: Vec<Purpose>,
        more: bool,
    },
    /// The table is on disk and will not change; the new process may serve.
    Serve {
        /// The versions that the running process acknowledges.
        ack: BalancerAck,
    },
    /// The versions that a replaced process acknowledges.
    Ack(BalancerAck),
    Refused {
        why: String,
    },
    /// The successor serves.
    Reloaded {
        process: u32,
    },
}

/// What a file descriptor is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Listening socket for HTTP.
    Plain,
    /// Listening socket for HTTPS.
    Tls,
    /// Listening socket for `/healthz` and `/metrics`.
    Admin,
    /// The lock of the data folder.
    Lock,
    /// Listening socket for other balancers.
    Peer,
    /// Listening socket of a TCP port.
    Port,
}

#[cfg(test)]
mod tests {
    use super::*;
    use pontoon_model::RouteVersion;
    use pontoon_model::wire::{Wire, encode};

    fn hex(value: &impl Wire) -> String {
        encode(value).unwrap().iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Golden bytes: the running process may have been started from an earlier version.
    #[test]
    fn golden_bytes() {
        let name: BalancerName = "b1".parse().unwrap();
        let take_all = HandoverRequest::TakeWithPorts { name: name.clone() };
        let requests = [
            HandoverRequest::Take { name },
            HandoverRequest::Prepared,
            HandoverRequest::Serving,
            HandoverRequest::Written,
            HandoverRequest::Reload,
            take_all,
        ];
        let ack = BalancerAck { applied: RouteVersion(7), drained: RouteVersion(6) };
        let purposes = vec![Purpose::Plain, Purpose::Tls, Purpose::Admin, Purpose::Lock];
        let later = vec![Purpose::Peer, Purpose::Port];
        let replies = [
            HandoverReply::Sockets { purposes, more: true },
            HandoverReply::Serve { ack },
            HandoverReply::Ack(ack),
            HandoverReply::Refused { why: "no".to_owned() },
            HandoverReply::Reloaded { process: 9 },
            HandoverReply::Sockets { purposes: later, more: false },
        ];
        let lines: Vec<String> = requests.iter().map(hex).chain(replies.iter().map(hex)).collect();
        expect_test::expect![[r#"
            b7240301000e000000ec2933b00000000002000000000000006231
            b72403010004000000261c004f01000000
            b724030100040000001f95222d02000000
            b72403010004000000a73f67f003000000
            b724030100040000006d8767e904000000
            b7240301000e000000435fc5b10500000002000000000000006231
            b7250301001d000000b7a2fa540000000004000000000000000000000001000000020000000300000001
            b72503010014000000304fe6d80100000007000000000000000600000000000000
            b72503010014000000f75722810200000007000000000000000600000000000000
            b7250301000e00000002ffec3e0300000002000000000000006e6f
            b72503010008000000a837cb680400000009000000
            b72503010015000000709a2651000000000200000000000000040000000500000000"#]]
        .assert_eq(&lines.join("\n"));
    }
}
