//! Many connections with much to say do not keep others from being heard.

use super::*;

/// More than there are shared buffers.
const CROWD: u32 = 80;
/// Turns until all of them are busy, and until somebody else is heard.
const BEFORE: usize = 20;
const PATIENT_TURNS: usize = 20;

/// A connection that brings more than is read at once, and one that takes it.
struct Relay {
    from: Sock,
    to: Sock,
    source: TcpStream,
    sink: TcpStream,
}

impl Relay {
    fn new(rig: &mut Rig, owner: u32) -> Relay {
        let (from, source) = rig.pair(owner);
        let (to, sink) = rig.pair(CROWD + owner);
        for peer in [&source, &sink] {
            peer.set_nonblocking(true).unwrap();
        }
        rig.read(from);
        Relay {
            from,
            to,
            source,
            sink,
        }
    }

    /// The peers do their part.
    fn flow(&mut self, buffer: &mut [u8]) {
        while self.source.write(buffer).is_ok() {}
        while self.sink.read(buffer).is_ok_and(|count| count > 0) {}
    }
}

#[test]
fn a_quiet_connection_is_heard_beside_busy_ones() {
    both(|mut rig| {
        let quiet = 2 * CROWD;
        let (sock, mut peer) = rig.pair(quiet);
        let mut relays: Vec<Relay> = (0..CROWD).map(|at| Relay::new(&mut rig, at)).collect();
        rig.read(sock);
        let mut buffer = vec![b'x'; 64 << 10];
        let mut heard = vec![0; relays.len()];
        for turn in 0..BEFORE + PATIENT_TURNS {
            relays.iter_mut().for_each(|relay| relay.flow(&mut buffer));
            if turn == BEFORE {
                heard.fill(0);
                peer.write_all(b"NOOP").unwrap();
            }
            rig.io.wait(Duration::from_millis(100)).unwrap();
            while let Some(event) = rig.io.next() {
                match event {
                    Event::Received(owner) if owner == quiet => {
                        assert_eq!(rig.io.received(), b"NOOP");
                        heard.push(1);
                    }
                    Event::Received(owner) => {
                        let relay = &relays[owner as usize];
                        rig.io.pass(relay.to);
                        rig.read(relay.from);
                        heard[owner as usize] += 1;
                    }
                    _ => {}
                }
            }
        }
        assert_eq!(heard.len(), relays.len() + 1, "{}: not heard", rig.name);
        assert!(!heard.contains(&0), "{}: {heard:?}", rig.name);
    });
}
