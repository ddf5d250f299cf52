import test from 'ava'
import { Gate } from '../../../protocols/libp2p/gate.ts'
import { KeptPeers } from '../../../protocols/libp2p/kept-peers.ts'
import { BAD_FRAMES_PER_MINUTE_MAX, PEERS_KEPT_MAX } from '../../../protocols/limits.ts'

const meshOf = (count: number) => new Map(Array.from({ length: count }, (_, n) => [`peer${n}`, []]))

function keptBy(self: string, count: number) {
  const gate = new Gate(self)
  gate.allow(meshOf(count))
  return { gate, kept: new KeptPeers(self, gate) }
}

test('a peer keeps all others of a small mesh, and follows its changes', (t) => {
  const { gate, kept } = keptBy('peer0', 3)
  t.deepEqual(kept.peers(), ['peer1', 'peer2'])
  gate.allow(meshOf(4))
  t.deepEqual(kept.peers(), ['peer1', 'peer2', 'peer3'])
  for (let n = 0; n <= BAD_FRAMES_PER_MINUTE_MAX; n++) gate.blame('peer2')
  t.deepEqual(kept.peers(), ['peer1', 'peer3'])
})

test('in a large mesh a peer keeps a few, and most of them keep it', (t) => {
  const peers = keptBy('peer0', 512).kept.peers()
  t.is(peers.length, PEERS_KEPT_MAX)
  const mutual = peers.filter((peer) => keptBy(peer, 512).kept.peers().includes('peer0'))
  t.true(mutual.length > 0.8 * PEERS_KEPT_MAX)
})
