/**
 * A VM is offered, taken and moved on to a third host. Then the mesh's group is recovered from before all that, and the third host is
 * silent. The first destination has nothing of the VM any more, which is no proof that it never took it.
 */
import { Mesh } from '../../mesh.ts'
import { longUnless } from '../../../tier.ts'

type Scene = {
  readonly group: string
  readonly sites: { readonly name: string; readonly peers: number }[]
  readonly hosts: readonly [source: string, first: string, second: string, old: string]
}
const BETWEEN_SITES: Scene = {
  group: 'mesh',
  sites: [{ name: 'aa', peers: 3 }, ...['bb', 'cc', 'dd', 'ee'].map((name) => ({ name, peers: 1 }))],
  hosts: ['bb-1', 'cc-1', 'dd-1', 'ee-1'],
}
const IN_A_SITE: Scene = {
  group: 'site/aa',
  sites: [{ name: 'aa', peers: 7 }],
  hosts: ['aa-4', 'aa-5', 'aa-6', 'aa-7'],
}

for (const [what, scene, isCancelled] of [
  ['between sites, when its source cancels the move', BETWEEN_SITES, true],
  ['between sites, when its source offers it again', BETWEEN_SITES, false],
  ['inside a site', IN_A_SITE, true],
] as const)
  longUnless(isCancelled)(`a VM that was passed on to a silent host runs nowhere else: ${what}`, (t) => {
    const { group, hosts, sites } = scene
    const [source, first, second, old] = hosts
    const mesh = new Mesh(sites, 3)
    const id = mesh.running('web', source)
    const { network } = mesh.cluster
    const peer = (name: string): string => mesh.host(name).terms.id
    const generation = (name: string): number =>
      mesh.context(name).agreement[group === 'mesh' ? 'mesh' : 'site'].generation
    const all = mesh.cluster.hosts.map(({ terms }) => terms.name)
    const cutOff = (name: string): void => {
      for (const other of all) if (other !== name) network.cut(peer(name), peer(other))
    }
    const join = (names: readonly string[]): void => {
      for (const a of names) for (const b of names) if (a !== b) network.healPair(peer(a), peer(b))
      mesh.until('all have the recovered log', () => names.every((name) => generation(name) > 0), 90_000)
    }
    mesh.slowDisks(first, 2_000)
    const job = mesh.move(source, 'web', first)
    mesh.phaseIs(source, job, 'preparing')
    cutOff(old)
    cutOff(source)
    mesh.until('it is taken', () => mesh.whereRuns(id).join() === first, 60_000)
    mesh.run(2_000)
    mesh.movesTo(first, 'web', second)
    mesh.until('nothing of it is left', () => mesh.context(first).vms.grantOf(id) === undefined)
    cutOff(second)
    mesh.host(old).kill()
    mesh.host(old).recover(group, () => mesh.host(old).start())
    mesh.until('it is back', () => mesh.host(old).node !== undefined)
    const heard = all.filter((name) => name !== second)
    join(heard.filter((name) => name !== source))
    join(heard)
    if (isCancelled) mesh.ask(source, 'job.cancel', { name: job })
    const seen = new Set<string>()
    for (let at = 0; at < 30_000; at += 100) {
      mesh.run(100)
      seen.add(mesh.whereRuns(id).join(' + '))
    }
    t.deepEqual([...seen], [second])
    network.heal()
    const isGone = (): boolean => mesh.context(source).vms.grantOf(id) === undefined
    mesh.until('its source has let it go', isGone, 90_000)
    mesh.run(5_000)
    t.deepEqual(mesh.whereRuns(id), [second])
    t.is(mesh.vm(second, id)?.host, peer(second))
  })
