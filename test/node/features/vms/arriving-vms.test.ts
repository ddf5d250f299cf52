/** A VM that moves to another site is listed once and can be shown all the time, at every peer. */
import test from 'ava'
import type { VmView } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

test('a VM is in every list while it moves to another site, and gone from all when it is deleted there', (t) => {
  const mesh = new Mesh([1, 1, 1])
  const id = mesh.running('web', 'aa-1')
  const peers = ['aa-1', 'bb-1', 'cc-1']
  const rows = (at: string): VmView[] =>
    mesh.value<VmView[]>(at, 'vm.list', { whole: false }).filter((vm) => vm.id === id)
  mesh.until('all list it', () => peers.every((at) => rows(at).length === 1))
  const sites = new Map(peers.map((at) => [at, ['aa']]))
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.until(
    'all have it at its new site',
    () => {
      for (const at of peers) {
        const site = rows(at)
          .map((vm) => vm.site)
          .join()
        if (sites.get(at)?.at(-1) !== site) sites.get(at)?.push(site)
        const shown = mesh.answer<{ vm: VmView }>(at, 'vm.show', { name: 'web' })
        if (!shown.ok) t.fail(`${at}: ${JSON.stringify(shown.failure)}`)
      }
      mesh.run(50)
      return mesh.job('aa-1', job)?.state === 'done' && peers.every((at) => sites.get(at)?.at(-1) === 'bb')
    },
    60_000,
  )
  t.deepEqual(
    [...sites.values()],
    [
      ['aa', 'bb'],
      ['aa', 'bb'],
      ['aa', 'bb'],
    ],
  )

  mesh.value('bb-1', 'vm.delete', { name: 'web', force: false })
  mesh.until('it is gone', () => peers.every((at) => rows(at).length === 0))
  for (let ms = 0; ms < 10_000; ms += 100) {
    mesh.run(100)
    if (peers.some((at) => rows(at).length > 0)) return t.fail(`it is listed again after ${ms} ms`)
  }
})

test('a VM can be sent back by its new name as soon as its move is done', (t) => {
  for (const waitMs of [0, 100, 500, 1_000, 2_000]) {
    const mesh = new Mesh()
    const id = mesh.running('web', 'aa-1')
    const job = mesh.move('aa-1', 'web', 'bb-1')
    mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done')
    mesh.run(waitMs)
    t.like(mesh.answer('aa-1', 'vm.move', { name: 'bb/web', to: 'aa-1', mode: 'cold' }), { ok: true })
    mesh.until('it is back', () => mesh.whereRuns(id).includes('aa-1'))
  }
})

test('a VM that returns to a site is not taken for deleted because it had left that site before', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'bb-1')
  mesh.movesTo('bb-1', 'web', 'aa-1')
  mesh.run(3_000)
  // The site's next digest is late.
  mesh.context('bb-1').ports.broadcast.publish = () => {}
  mesh.movesTo('aa-1', 'web', 'bb-1')
  mesh.until('its old site has forgotten it', () => mesh.vm('aa-1', id) === undefined)
  const listed = mesh.value<VmView[]>('aa-1', 'vm.list', { whole: false })
  t.deepEqual(
    listed.map(({ name }) => name),
    ['web'],
  )
})
