/** A host that cannot put a guest on a bridge says what to change. */
import test from 'ava'
import { whyUnable } from '../../../node/placement/needs.ts'
import type { MeshState } from '../../../node/state/mesh.ts'

const host = {
  machines: [1],
  uefi: false,
  v2: true,
  bridges: ['br0', 'br1'],
  deniedBridges: ['br1'],
  vlans: [],
  networks: { lacks: ['nftables'], lans: [] },
}
const why = (nic: object) =>
  whyUnable(JSON.stringify({ name: 'web', disks: [{ sizeMiB: 1 }], nics: [nic] }), host, {
    networks: {},
  } as MeshState)

test('only a bridge that the host allows is accepted', (t) => {
  t.is(why({ kind: 'bridge', bridge: 'br0' }), undefined)
  t.regex(
    JSON.stringify(why({ kind: 'bridge', bridge: 'br1' })),
    /mkdir -p \/etc\/qemu && echo 'allow br1' >> /,
  )
})

test('the name of a bridge is not mistaken for a network that lacks programs', (t) => {
  t.regex(JSON.stringify(why({ kind: 'network', network: 'br0' })), /--nic bridge=br0/)
})
