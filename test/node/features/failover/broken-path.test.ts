/** A path that breaks between just two sites, while both still reach the mesh's majority. */
import test from 'ava'
import { Sites } from './sites.ts'

/** Makes a voter of this site the mesh's leader, and lets the group come to rest. */
function leadFrom(mesh: Sites, site: string): void {
  const hosts = mesh.cluster.hostsOf(site)
  const isLeader = (): boolean => hosts.some(({ node }) => node?.context.agreement.mesh.role === 'leader')
  for (const { terms } of hosts)
    if (!isLeader()) mesh.typed(terms.name, 'raft.transfer', { group: 'mesh', to: terms.name })
  mesh.run(20_000)
  mesh.until(`${site} leads`, isLeader, 1_000)
}

const CASES = [
  { peers: [1, 1, 1], leader: 'aa', host: 'aa-1' },
  { peers: [1, 1, 1], leader: 'bb', host: 'aa-1' },
  { peers: [1, 1, 1], leader: 'cc', host: 'aa-1' },
  { peers: [2, 2, 1], leader: 'bb', host: 'aa-1' },
  { peers: [3, 1, 1], leader: 'bb', host: 'aa-3' },
  { peers: [3, 3, 3], leader: 'bb', host: 'aa-1' },
  { peers: [3, 3, 3], leader: 'bb', host: 'aa-3' },
  { peers: [3, 3, 3], leader: 'cc', host: 'aa-3' },
  { peers: [1, 1, 1, 1, 1, 1], leader: 'bb', host: 'aa-1' },
]

for (const { host, leader, peers } of CASES)
  test(`an armed VM on ${host} runs on without a path to its holder: sites of ${peers.join(', ')}, led by ${leader}`, (t) => {
    const mesh = new Sites(peers)
    const id = mesh.add('web', {}, host)
    mesh.untilMark(id, 'armed', host)
    leadFrom(mesh, leader)
    t.is(mesh.mark(id, host)?.state, 'armed')
    mesh.cluster.cutPath('aa', 'bb')
    // The lease ends 25 to 30 s after the cut, and slower links than these need the reserve.
    t.true(mesh.longestStall(id, 15_000) < 500)
    t.is(mesh.mark(id, host)?.state, 'unarmed')
    t.true(mesh.longestStall(id, 45_000) < 500)
    t.deepEqual([mesh.whereRuns(id), mesh.mark(id, host)?.state], [[host], 'unarmed'])
  })

test("a site without a path to the mesh's leader still reads and changes the mesh's log", async (t) => {
  const mesh = new Sites([3, 1, 1])
  leadFrom(mesh, 'bb')
  mesh.cluster.cutPath('aa', 'bb')
  mesh.run(10_000)
  for (const at of ['aa-1', 'aa-2', 'aa-3'])
    for (const line of [`project create of-${at} --cpus 4 --dry-run`, `project create of-${at} --cpus 4`]) {
      const { code, err } = await mesh.commandLine(line, at)
      t.is(code, 0, err)
    }
  t.is(mesh.context('bb-1').agreement.mesh.role, 'leader')
})
