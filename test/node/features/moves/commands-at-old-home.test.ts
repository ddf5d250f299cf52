/** What an operator asks for at the source of a move that was taken already counts where the VM lives by then. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

/** Taken at aa-2, while site bb is cut off and cancels the move. */
function takenUnheard(): { mesh: Mesh; id: string } {
  const mesh = new Mesh([2, 1, 1])
  const id = mesh.running('web', 'bb-1')
  mesh.slowDisks('aa-2', 2_000)
  const job = mesh.move('bb-1', 'web', 'aa-2')
  mesh.phaseIs('bb-1', job, 'preparing')
  mesh.cluster.network.cutSite('bb')
  mesh.ask('bb-1', 'job.cancel', { name: job })
  mesh.until('it runs at aa-2', () => mesh.whereRuns(id).join() === 'aa-2')
  mesh.value('bb-1', 'vm.stop', { name: 'web', kill: false })
  return { mesh, id }
}

test('a stop follows a VM that has moved on to a third site', (t) => {
  const { mesh, id } = takenUnheard()
  mesh.movesTo('aa-2', 'web', 'cc')
  t.deepEqual(mesh.whereRuns(id), ['cc-1'])
  mesh.cluster.network.heal()
  t.notThrows(() => mesh.until('it is off', () => mesh.whereRuns(id).length === 0, 90_000))
})

test('what was asked at the new home since stands', (t) => {
  const { mesh, id } = takenUnheard()
  mesh.value('aa-1', 'vm.start', { name: 'web' })
  mesh.cluster.network.heal()
  mesh.until('its old home has forgotten it', () => mesh.vm('bb-1', id) === undefined, 90_000)
  mesh.run(20_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
})

for (const [year, wrong] of [
  [1970, 'bb-1'],
  [2041, 'aa-2'],
] as const)
  test(`a later stop at the old home wins, although the clock of ${wrong} shows ${year}`, (t) => {
    const { mesh, id } = takenUnheard()
    mesh.host(wrong).setDate(Date.UTC(year, 0))
    for (let times = 0; times < 3; times++) mesh.value('aa-2', 'vm.start', { name: 'web' })
    mesh.run(3_000)
    mesh.value('bb-1', 'vm.stop', { name: 'web', kill: true })
    mesh.cluster.network.heal()
    t.notThrows(() => mesh.until('it is off', () => mesh.whereRuns(id).length === 0, 90_000))
  })
