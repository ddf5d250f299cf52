import test from 'ava'
import { key } from '../../storage/keyspace.ts'
import { Cluster } from '../../simulator/cluster.ts'
import type { SimHost } from '../../simulator/host.ts'
import { World } from '../../simulator/world.ts'

const SITES = [
  { name: 'east', peers: 3 },
  { name: 'west', peers: 2 },
  { name: 'shed', peers: 1 },
]

/** What a mesh is like half a minute after its peers have joined, or have started again. */
function meshAfter(how: 'form' | 'resume'): object {
  const world = new World(1)
  const cluster = new Cluster(world, { sites: SITES, memoryMiB: 1_024, images: new Map() })
  cluster[how](() => {})
  world.run(30_000)
  return cluster.hosts.map((host) => ({ ...agreedAt(host), ...recordsOf(host) }))
}

/** The agreed state, without ids and secrets, which are random. */
function agreedAt({ identity, node }: SimHost): object {
  const { mesh, site } = node?.context.agreement ?? {}
  const { peers = {}, sites = {}, tokens = {}, founder } = mesh?.state ?? {}
  // Only a simulated founder names the founders.
  const { mesh: _mesh, founders: _founders, site: ownSite = '', ...known } = identity ?? {}
  const nameOf = (id: string): string => sites[id]?.name ?? `unknown site ${id}`
  return {
    identity: { ...known, siteOfMesh: nameOf(ownSite) },
    founder,
    // `admitted` is left out: it holds the time of each admission.
    peers: inOrder(
      Object.values(peers).map((peer) => ({ ...peer, site: nameOf(peer.site), admitted: undefined })),
    ),
    sites: inOrder(Object.values(sites).map(({ name, founder: first }) => ({ name, first }))),
    tokens: inOrder(
      Object.values(tokens).map(({ issuer, siteName, state, usedBy }) => ({
        issuer,
        siteName,
        state,
        usedBy,
      })),
    ),
    levels: [mesh?.level, site?.level],
    hosts: inOrder(Object.values(site?.state.hosts ?? {})),
    voters: [mesh, site].map((group) => group?.status().configuration.voters.length),
  }
}

const inOrder = (items: readonly object[]): object[] =>
  items.toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1))

/** The kinds of records on disk, and the records of known peers to the byte. */
function recordsOf({ store }: SimHost): object {
  // Notes of what is committed are written only while no other record says so.
  const pairs = store
    .whatACrashLeaves()
    .recovered('')
    .filter(([at]) => !at.startsWith(key('raftCommit')))
  const peers = pairs.filter(([at]) => at.startsWith(key('peer')))
  return {
    kinds: [...new Set(pairs.map(([at]) => at.replace(/\d{16}$/, 'N').replace(/^peer\/.*/, 'peer/ID')))],
    known: peers.map(([at, value]) => [at, Buffer.from(value).toString('hex')]),
  }
}

// Goal: simulations of large meshes begin with the state that `init` and `join` lead to. Method: the same six peers join one
// after another, and start with the records that formed-mesh.ts makes; after half a minute nothing differs but random numbers.
test('a mesh that starts with made records is like one whose peers have joined', (t) => {
  t.deepEqual(meshAfter('resume'), meshAfter('form'))
})
