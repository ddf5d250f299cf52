/** A host is restored from a backup and replaced, while no newer log of its group can be reached. */
import test from 'ava'
import { quarantineView } from '../../../../storage/raft-salvage.ts'
import { meshStateIn, survivingLog, newGeneration } from '../../../../node/cluster/data-folder/recover.ts'
import { isUnheard } from '../../../../node/state/recovery.ts'
import { simGuestImage } from '../../../../simulator/guest.ts'
import type { SimHost } from '../../../../simulator/host.ts'
import { Cluster } from '../../../../simulator/cluster.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { World } from '../../../../simulator/world.ts'
import { Mesh } from '../../mesh.ts'

/** `raft recover` from the log that `peer replace` has quarantined (newestLog in node/cluster/data-folder/recover.ts). */
function recoverQuarantined(mesh: { world: World }, host: SimHost, group: string, done: () => void): void {
  const { identity, store } = host
  const remains = survivingLog(quarantineView(store, group), group)
  if (identity === undefined || remains === undefined) throw new Error('there is no quarantined log')
  const around = {
    mesh: meshStateIn(store),
    floor: 0,
    kind: 'recover',
    wallMs: 1_800_000_000_000,
    isQuarantined: true,
  }
  const { ops } = newGeneration(store, group, identity, remains, around, mesh.world.random('aside'))
  store.write(ops, true, () => {
    host.store = store.reopen()
    done()
  })
}

test('two hosts: a VM that moved to the second since the backup does not start on the first', (t) => {
  const mesh = new Mesh([{ name: 'aa', peers: 2 }, ...['bb', 'cc', 'dd'].map((name) => ({ name, peers: 1 }))])
  mesh.run(90_000)
  const id = mesh.running('web', 'aa-1')
  mesh.run(20_000)
  const first = mesh.host('aa-1')
  const backup = first.backup()
  mesh.run(5_000)
  mesh.movesTo('aa-1', 'web', 'aa-2')
  mesh.run(10_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  // aa-2 is cut off and keeps running. The disk of the first host is lost, and its folder restored from the backup.
  for (const other of ['aa-1', 'bb-1', 'cc-1', 'dd-1'])
    mesh.cluster.network.cut(mesh.host('aa-2').terms.id, mesh.host(other).terms.id)
  first.cutPower()
  first.restore(backup)
  mesh.run(1_000)
  first.start()
  mesh.run(3_000)
  t.truthy(first.node?.context.binding.mismatch)
  first.kill()
  first.replace(() => first.start())
  mesh.run(30_000)
  t.log('after replace', mesh.whereRuns(id), first.node?.context.unconfirmedGrants.whyCatchingUp())
  first.kill()
  recoverQuarantined(mesh, first, 'site/aa', () => first.start())
  mesh.run(60_000)
  t.log(
    'after recover',
    mesh.guests().filter(({ vm }) => vm === id),
    first.node?.context.unconfirmedGrants.whyCatchingUp(),
  )
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
})

test('three hosts: a host that was restored does not believe a log that was recovered from before its backup', (t) => {
  const mesh = new Mesh([3, 1], 3)
  const id = mesh.running('web', mesh.host('aa-1').terms.name)
  mesh.run(20_000)
  const first = mesh.host('aa-1')
  const third = mesh.host('aa-3')
  third.cutPower()
  const backup = first.backup()
  mesh.run(5_000)
  mesh.movesTo('aa-1', 'web', 'aa-2')
  mesh.run(10_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  for (const other of ['aa-1', 'aa-3', 'bb-1'])
    mesh.cluster.network.cut(mesh.host('aa-2').terms.id, mesh.host(other).terms.id)
  first.cutPower()
  first.restore(backup)
  third.recover('site/aa', () => third.recover('mesh', () => third.start()))
  first.replace(() => first.start())
  mesh.run(90_000)
  t.log(
    mesh.guests().filter(({ vm }) => vm === id),
    first.node?.context.unconfirmedGrants.whyCatchingUp(),
  )
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
})

test('a VM whose move a restored host has forgotten does not return to the older disks at its source', (t) => {
  const mesh = new Mesh([2, 1])
  const id = mesh.running('web', 'aa-2')
  mesh.run(20_000)
  // The first host has the only vote of its site, so it can take the VM and recover the group without the second.
  const first = mesh.host('aa-1')
  const second = mesh.host('aa-2')
  const backup = first.backup()
  mesh.run(5_000)
  mesh.ask('aa-2', 'vm.move', { name: 'web', to: 'aa-1', mode: 'cold' })
  mesh.until('it is taken', () => mesh.vm('aa-1', id)?.host === first.terms.id)
  for (const other of ['aa-1', 'bb-1']) mesh.cluster.network.cut(second.terms.id, mesh.host(other).terms.id)
  mesh.until('it runs there', () => mesh.whereRuns(id).includes('aa-1'))
  mesh.run(5_000)
  first.cutPower()
  first.restore(backup)
  first.replace(() => first.recover('site/aa', () => first.start()))
  mesh.run(10_000)
  mesh.cluster.network.heal()
  mesh.run(60_000)
  t.true(isUnheard(mesh.context('aa-2').agreement.site.state, first.terms.id))
  t.deepEqual(mesh.whereRuns(id), [])
})

test('a backup from before the second host joined', (t) => {
  const world = new World(1)
  const bytes = 4096
  const image = simGuestImage({ seed: 1, bytes: 64 * bytes, chunkBytes: bytes, dataChunks: 24 })
  const cluster = new Cluster(world, {
    sites: [{ name: 'aa', peers: 2 }],
    memoryMiB: 16_384,
    images: new Map([['base.raw', image]]),
  })
  const run = (ms: number): void => world.run(world.nowMs + ms)
  const first = cluster.host('aa-1')
  const second = cluster.host('aa-2')
  const ask = (host: SimHost, method: string, params: object): unknown[] => {
    const answers: unknown[] = []
    cluster.ask(host, method, params, (outcome) => answers.push(outcome))
    return answers
  }
  cluster.network.cut(first.terms.id, second.terms.id)
  cluster.form(() => {})
  run(5_000)
  ask(first, 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
  run(2_000)
  const created = ask(first, 'vm.create', { spec: specNamed('web'), start: true, dryRun: false })
  run(5_000)
  const backup = first.backup()
  const where = (): string[] =>
    cluster.hosts.flatMap((host) => host.hypervisor.runningGuests().map((g) => g.host))
  t.deepEqual(where(), ['aa-1'], JSON.stringify(created))
  cluster.network.heal()
  run(30_000)
  t.is(cluster.formed, 2)
  const moved = ask(first, 'vm.move', { name: 'web', to: 'aa-2', mode: 'cold' })
  run(20_000)
  t.deepEqual(where(), ['aa-2'], JSON.stringify(moved))
  first.cutPower()
  first.restore(backup)
  run(1_000)
  first.start()
  run(3_000)
  t.truthy(first.node?.context.binding.mismatch)
  first.kill()
  first.replace(() => first.start())
  run(60_000)
  t.log(where(), first.node?.context.unconfirmedGrants.whyCatchingUp())
  run(300_000)
  t.log('five minutes later', where())
  t.deepEqual(where(), ['aa-2'])
})

test('a backup from before the second host of its site joined', (t) => {
  const world = new World(1)
  const bytes = 4096
  const image = simGuestImage({ seed: 1, bytes: 64 * bytes, chunkBytes: bytes, dataChunks: 24 })
  const cluster = new Cluster(world, {
    sites: [
      { name: 'aa', peers: 2 },
      { name: 'bb', peers: 2 },
    ],
    memoryMiB: 16_384,
    images: new Map([['base.raw', image]]),
  })
  const run = (ms: number): void => world.run(world.nowMs + ms)
  const first = cluster.host('bb-1')
  const second = cluster.host('bb-2')
  const ask = (host: SimHost, method: string, params: object): unknown[] => {
    const answers: unknown[] = []
    cluster.ask(host, method, params, (outcome) => answers.push(outcome))
    return answers
  }
  for (const { terms } of cluster.hosts)
    if (terms !== second.terms) cluster.network.cut(terms.id, second.terms.id)
  cluster.form(() => {})
  run(12_000)
  ask(first, 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
  run(2_000)
  const created = ask(first, 'vm.create', { spec: specNamed('web'), start: true, dryRun: false })
  run(5_000)
  const backup = first.backup()
  const where = (): string[] =>
    cluster.hosts.flatMap((host) =>
      host.hypervisor.runningGuests().map((g) => `${g.host} ${g.epoch.join('.')} count ${g.count}`),
    )
  const names = (): string =>
    where()
      .map((each) => each.slice(0, 4))
      .join()
  t.is(names(), 'bb-1', JSON.stringify(created))
  cluster.network.heal()
  run(30_000)
  t.is(cluster.formed, 4)
  const moved = ask(first, 'vm.move', { name: 'web', to: 'bb-2', mode: 'cold' })
  run(20_000)
  t.is(names(), 'bb-2', JSON.stringify(moved))
  const more = ask(first, 'vm.create', { spec: specNamed('other'), start: false, dryRun: false })
  run(5_000)
  first.cutPower()
  first.restore(backup)
  run(1_000)
  first.start()
  run(3_000)
  t.truthy(first.node?.context.binding.mismatch)
  first.kill()
  first.replace(() => first.start())
  const seen = new Set<string>()
  for (let at = 0; at < 60_000; at += 10) {
    run(10)
    seen.add(names())
  }
  t.log([...seen], where(), JSON.stringify(more))
  for (const host of [first, second])
    t.log(
      Object.values(host.node?.context.agreement.site.state.vms ?? {}).map(
        ({ name, host, epoch }) => `${name} ${host} ${epoch.join('.')}`,
      ),
    )
  t.deepEqual(
    [...seen].filter((each) => each.includes(',')),
    [],
  )
})
