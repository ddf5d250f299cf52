/** A move that was cancelled leaves nothing at its destination, also where that host's peer was down when the log decided it. */
import test from 'ava'
import { checkLeftovers } from '../../../../simulator/checkers/leftovers.ts'
import type { Mesh as AnyMesh } from '../../mesh.ts'
import { Mesh } from '../../mesh.ts'

const SITES = ['aa', 'bb', 'cc'].map((name) => ({ name, peers: 1 }))

/** Of the VM `web`, which runs on aa-1 afterwards. */
function cancelMove(
  mesh: AnyMesh,
  id: string,
  mode: 'cold' | 'live',
  phase: string,
  meanwhile = (): void => {},
): void {
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode })
  mesh.phaseIs('aa-1', job, phase)
  mesh.until('there are disks', () => mesh.host('bb-1').disks.has(id))
  meanwhile()
  mesh.ask('aa-1', 'job.cancel', { name: job, force: false })
  mesh.until('it is cancelled', () => mesh.vm('aa-1', id)?.move === undefined, 60_000)
  mesh.until('it runs at the source', () => mesh.whereRuns(id).join() === 'aa-1')
}

for (const [mode, phase] of [
  ['cold', 'preparing'],
  ['live', 'readying'],
  ['live', 'promising'],
] as const)
  test(`${mode}, killed while it is ${phase}`, (t) => {
    const mesh = new Mesh(SITES)
    const id = mesh.running('web', 'aa-1')
    cancelMove(mesh, id, mode, phase, () => mesh.host('bb-1').kill())
    // Another move takes the place of the first one in the log.
    if (mode === 'cold') mesh.movesTo('aa-1', 'web', 'cc-1')
    mesh.host('bb-1').start()
    mesh.run(10_000)
    t.notThrows(() => checkLeftovers(mesh.cluster.hosts))
    t.deepEqual(mesh.whereRuns(id), [mode === 'cold' ? 'cc-1' : 'aa-1'])
  })

test('disks that no move has made stay: as they are, and as a copy once a move needs their place', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const { disks } = mesh.host('bb-1')
  let images: readonly string[] = []
  cancelMove(mesh, id, 'live', 'copying', () => (images = disks.madeFrom(id) ?? []))
  mesh.until('its disks are gone', () => !disks.has(id))
  disks.prepare(
    id,
    images.map((image) => ({ image, bytes: 1 })),
    () => {},
  )
  mesh.run(10_000)
  t.true(disks.has(id))

  cancelMove(mesh, id, 'live', 'copying')
  mesh.run(10_000)
  t.notThrows(() => checkLeftovers(mesh.cluster.hosts))
  t.is(disks.keptCopies().length, 1)
})
