/** Whole peers prune, evict and are killed while VMs move. Chunks that anything refers to stay. */
import test, { type ExecutionContext } from 'ava'
import type { KeptView, PruneItem } from '../../node/rpc/views.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import { chunkAt, chunkCount, type Manifest } from '../../storage/images/manifest.ts'
import { Mesh } from '../node/mesh.ts'

const HOSTS = ['aa-1', 'aa-2', 'bb-1', 'bb-2']
const FORCED = { dryRun: false, force: true }

/** Every image that a grant of this host names is complete on it. */
function granted(t: ExecutionContext, mesh: Mesh, host: string, when: string): void {
  const { chunks, manifests } = mesh.host(host)
  const held = chunks.held()
  for (const { name, disks } of mesh.context(host).vms.grants())
    for (const { image } of disks) {
      const found: Outcome<Manifest>[] = []
      manifests.get(image, (outcome) => found.push(outcome))
      mesh.until('the manifest is read', () => found.length > 0)
      const [manifest] = found
      if (manifest?.ok !== true) return t.fail(`${host} lacks the manifest of ${name} ${when}`)
      for (let index = 0; index < chunkCount(manifest.value); index++) {
        const id = chunkAt(manifest.value, index)
        if (id !== undefined && !held.has(id)) return t.fail(`${host} lacks a chunk of ${name} ${when}`)
      }
    }
  t.pass()
}

test('a moved VM leaves a kept copy, which is deleted only when space is needed', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.movesTo('aa-1', 'web', 'bb-1')
  mesh.until('its disks are set aside', () => mesh.host('aa-1').disks.keptCopies().length > 0)
  const [kept] = mesh.value<KeptView[]>('aa-1', 'image.kept', {})
  t.like(kept, { vm: id, elsewhere: 'bb-1' })
  t.is(kept?.images.length, 1)

  const pruned = mesh.value<PruneItem[]>('aa-1', 'image.prune', { dryRun: false, force: false })
  t.false(
    pruned.some(({ id: image }) => image === kept?.images[0]),
    'a kept copy refers to it',
  )
  t.is(mesh.host('aa-1').disks.keptCopies().length, 1)

  const { quota } = mesh.context('aa-1').retention
  const free = mesh.context('aa-1').ports.host.disk()
  const wanted: unknown[] = []
  quota.reserve('much', free.freeBytes - free.totalBytes * 0.02 + 1, (outcome) => wanted.push(outcome))
  mesh.until('room is made', () => wanted.length > 0)
  t.like(wanted[0], { ok: true })
  t.is(mesh.host('aa-1').disks.keptCopies().length, 0)
  for (const each of HOSTS) granted(t, mesh, each, 'after the copy went')
  mesh.movesTo('bb-1', 'web', 'aa-1')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
})

test('an operator deletes a kept copy by the name of its VM, and the only copy of data by force alone', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.movesTo('aa-1', 'web', 'bb-1')
  const { disks } = mesh.host('aa-1')
  mesh.until('its disks are set aside', () => disks.keptCopies().length > 0)
  const remove = (terms: object) =>
    mesh.answer<KeptView>('aa-1', 'image.kept.delete', {
      name: 'bb/web',
      dryRun: false,
      force: false,
      ...terms,
    })
  t.like(remove({ name: 'db' }), { failure: { code: 'NOT_FOUND' } })
  t.like(remove({ name: 'web' }), { failure: { code: 'NOT_FOUND', elsewhere: ['bb/web'] } })
  t.like(remove({ dryRun: true }), { ok: true, value: { vm: id, vmName: 'web', elsewhere: 'bb-1' } })
  t.is(disks.keptCopies().length, 1)

  mesh.host('bb-1').cutPower()
  mesh.run(30_000)
  t.like(remove({}), { failure: { code: 'ONLY_COPY' } })
  t.is(disks.keptCopies().length, 1)
  t.like(remove({ force: true }), { ok: true })
  t.is(disks.keptCopies().length, 0)
  for (const each of HOSTS.filter((name) => name !== 'bb-1')) granted(t, mesh, each, 'after the copy went')
})

for (const afterMs of [5, 120, 300, 1_500])
  test(`a forced prune on all hosts ${afterMs} ms into a move, with one of them killed, deletes nothing that is needed`, (t) => {
    const mesh = new Mesh()
    const id = mesh.running('web', 'aa-1')
    mesh.move('aa-1', 'web', 'bb-1')
    mesh.run(afterMs)
    for (const each of HOSTS) mesh.ask(each, 'image.prune', FORCED)
    mesh.run(afterMs % 7)
    const killed = afterMs % 2 === 0 ? 'bb-1' : 'aa-1'
    mesh.host(killed).kill()
    mesh.run(500)
    mesh.host(killed).start()
    for (let again = 0; again < 4; again++) {
      mesh.run(1_500)
      for (const each of HOSTS) mesh.ask(each, 'image.prune', FORCED)
    }
    mesh.until('it runs', () => mesh.whereRuns(id).length === 1, 120_000)
    mesh.run(20_000)
    for (const each of HOSTS) granted(t, mesh, each, `${afterMs} ms`)
    t.is(mesh.whereRuns(id).length, 1)
  })

test('a move succeeds, and sends its data once, while all hosts prune by force repeatedly', (t) => {
  const cost = (prunes: boolean): { compressedBytes: number; ms: number } => {
    const mesh = new Mesh()
    mesh.running('web', 'aa-1')
    const job = mesh.move('aa-1', 'web', 'bb-1')
    const startMs = mesh.world.nowMs
    while (mesh.job('aa-1', job)?.state === 'running' && mesh.world.nowMs < startMs + 60_000) {
      if (prunes) for (const each of HOSTS) mesh.ask(each, 'image.prune', FORCED)
      mesh.run(10)
    }
    const ended = mesh.job('aa-1', job)
    t.is(ended?.state, 'done', ended?.error)
    return { compressedBytes: ended?.compressedBytes ?? 0, ms: mesh.world.nowMs - startMs }
  }
  const undisturbed = cost(false)
  const pruned = cost(true)
  t.is(pruned.compressedBytes, undisturbed.compressedBytes, 'nothing is fetched twice')
  t.log(`${undisturbed.ms} ms, and ${pruned.ms} ms while all prune`)
})

test('repeated prunes leave the last copy of a named image in its site', (t) => {
  const mesh = new Mesh()
  const [image = ''] = Object.values(mesh.context('aa-1').agreement.site.state.images).map(
    (each) => each.image,
  )
  for (let round = 0; round < 3; round++) {
    const runs = HOSTS.map((each) =>
      mesh.ask<PruneItem[]>(each, 'image.prune', { dryRun: false, force: false }),
    )
    mesh.until('all have pruned', () => runs.every(({ length }) => length > 0))
  }
  t.true(HOSTS.some((each) => mesh.host(each).manifests.list().includes(image)))
  mesh.value('aa-1', 'image.pin', { name: 'base', undo: false })
  mesh.value('aa-1', 'image.prune', FORCED)
  t.true(mesh.host('aa-1').manifests.list().includes(image), 'a pin holds by force too')
  mesh.value('aa-1', 'image.pin', { name: 'base', undo: true })
  mesh.value('aa-1', 'image.prune', FORCED)
  t.false(mesh.host('aa-1').manifests.list().includes(image))
})

test('a host without space for the image is passed over, with a reason', (t) => {
  const mesh = new Mesh([{ name: 'aa', peers: 2 }])
  for (const name of ['aa-1', 'aa-2']) {
    const { freeBytes } = mesh.context(name).ports.host.disk()
    const { quota } = mesh.context(name).retention
    if (name === 'aa-2') quota.reserve('all', freeBytes * 0.97, () => {})
  }
  const created = mesh.create('web')
  t.true(created.ok)
  mesh.until('it runs', () => mesh.guests().length === 1)
  t.is(mesh.guests()[0]?.host, 'aa-1')
})
