/** One record of every type that the seal is over, as a peer writes them. */
import { key } from '../../storage/keyspace.ts'
import {
  bindingOp,
  unconfirmedOp,
  grant,
  holderPromise,
  identity,
  knownPeer,
  leftOp,
  pinOp,
  publication,
  replacedOp,
} from '../../storage/records.ts'
import type { Op } from '../../storage/store.ts'

const PEER = '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp'
const IMAGE = 'ab'.repeat(32)
const disks = [{ image: IMAGE, bytes: 2 ** 33 }]
export const vmOf = (n: number): string => `0a1b2c3d-01JD${String(n).padStart(22, '0')}`

const put = (at: string, value: Uint8Array): Op => ({ kind: 'put', key: at, value })

export const bootsOp = (boots: number): Op => put(key('meta', 'boots'), Buffer.from(String(boots)))
export const grantOp = (n: number, epoch = 1): Op =>
  put(
    key('grant', vmOf(n)),
    grant.encode({
      vm: vmOf(n),
      name: `web-${n}`,
      epoch: [0, 1, 0, epoch],
      terms: 'held',
      spec: '{"memory":"1GiB"}',
      disks,
      wanted: 'running',
      deleting: false,
      boot: '',
      index: 300,
    }),
  )
export const promiseOp = (n: number, epoch = 1): Op =>
  put(
    key('promise', vmOf(n)),
    holderPromise.encode({ vm: vmOf(n), epoch: [0, 1, 0, epoch], m: '01JD00000000000000000M0VE1', disks }),
  )
export const noPromiseOp = (n: number): Op => ({ kind: 'del', key: key('promise', vmOf(n)) })
export const counted = (counter: number): Op =>
  bindingOp({
    id: '01JD0000000000000000B1ND1A',
    incarnation: 1,
    counter,
    machine: 'm',
    product: '',
    fileSystem: '',
    folder: 'inode 1',
  })
export const knownPeerOp = (port: number): Op =>
  put(key('peer', PEER), knownPeer.encode({ id: PEER, addresses: [`/ip4/10.0.0.1/tcp/${port}`] }))
export const identityOp: Op = put(
  key('meta', 'identity'),
  identity.encode({
    format: 1,
    mesh: '01JD00000000000000000MESH1',
    peer: PEER,
    peerName: 'crane',
    site: '0a1b2c3d',
    siteName: 'harbour',
    founds: true,
    founders: [{ peer: PEER, peerName: 'crane', addresses: [] }],
  }),
)

export const EVERY_RECORD: readonly Op[] = [
  identityOp,
  bootsOp(7),
  counted(12),
  leftOp('01JD00000000000000000MESH1', 1_800_000_000_000),
  replacedOp({ incarnation: 2, atMs: 1_800_000_000_000, floors: { mesh: 5, site: 300 }, moves: 'unknown' }),
  grantOp(1),
  grantOp(2),
  promiseOp(2),
  promiseOp(3),
  unconfirmedOp(vmOf(1)),
  pinOp({ image: IMAGE, name: 'debian', atMs: 1_800_000_000_000 }),
  put(
    key('publication', 'cd'.repeat(20)),
    publication.encode({
      image: IMAGE,
      infoHash: 'cd'.repeat(20),
      listen: '0.0.0.0:6881',
      trackers: ['http://10.0.0.1/announce'],
      private: false,
    }),
  ),
  knownPeerOp(4_001),
]
