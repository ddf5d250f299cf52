/** The logs keep only the newest move of a VM. A host that was cut off while the VM moved on must end its part of an older one. */
import test from 'ava'
import { message, PROTOCOL } from '../../../../protocols/move/messages.ts'
import { Mesh } from '../../mesh.ts'

const SITES = ['aa', 'bb', 'cc', 'dd'].map((name) => ({ name, peers: 1 }))

const moveLive = (mesh: Mesh, at: string, to: string): string =>
  mesh.value<{ job: string }>(at, 'vm.move', { name: 'web', to, mode: 'live' }).job

const guestsOn = (mesh: Mesh, host: string): number => mesh.host(host).hypervisor.host.guests.size

test('a source that missed the take ends its paused guest and its job', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'bb-1')
  const job = moveLive(mesh, 'bb-1', 'cc-1')
  mesh.phaseIs('bb-1', job, 'copying')
  mesh.until('it is paused', () => mesh.whereRuns(id).length === 0)
  const sent = mesh.context('cc-1').agreement
  const propose = sent.proposeMesh.bind(sent)
  sent.proposeMesh = (...asked) => {
    mesh.cluster.network.cutSite('bb')
    propose(...asked)
  }
  mesh.until('it runs at the destination', () => mesh.whereRuns(id).join() === 'cc-1')
  sent.proposeMesh = propose
  mesh.run(10_000)
  mesh.movesTo('cc-1', 'web', 'dd-1')
  t.is(guestsOn(mesh, 'bb-1'), 1)
  mesh.cluster.network.heal()
  mesh.until('the paused guest is gone', () => guestsOn(mesh, 'bb-1') === 0, 60_000)
  mesh.until('the job has ended', () => mesh.job('bb-1', job)?.state !== 'running', 60_000)
  t.deepEqual(mesh.whereRuns(id), ['dd-1'])
})

test('a destination that missed the cancel ends the guest that waits for memory', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const job = moveLive(mesh, 'aa-1', 'bb-1')
  mesh.phaseIs('aa-1', job, 'copying')
  mesh.cluster.network.cutSite('bb')
  mesh.ask('aa-1', 'job.cancel', { name: job, force: false })
  mesh.until('it is cancelled', () => mesh.job('aa-1', job)?.state === 'cancelled')
  mesh.run(5_000)
  mesh.movesTo('aa-1', 'web', 'cc-1')
  t.is(guestsOn(mesh, 'bb-1'), 1)
  mesh.cluster.network.heal()
  mesh.until(
    'nothing is left',
    () => guestsOn(mesh, 'bb-1') === 0 && !mesh.host('bb-1').disks.has(id),
    60_000,
  )
  t.deepEqual(mesh.whereRuns(id), ['cc-1'])
})

test("a peer that is killed while a grant ends deletes the machine's folder after its restart", (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const host = mesh.host('aa-1')
  const { folders } = host.hypervisor.host
  let isForgetting = false
  host.hypervisor.forget = () => void (isForgetting = true)
  mesh.move('aa-1', 'web', 'bb-1')
  mesh.until('its grant ends', () => isForgetting)
  mesh.run(100)
  host.kill()
  t.true(folders.has(id))
  host.start()
  mesh.until('the folder is gone', () => !folders.has(id), 60_000)
})

for (const [phase, lost] of [
  ['seeding', 'seed'],
  ['offering', 'offer'],
] as const)
  for (const fault of ['is cut off', 'loses power'])
    test(`a source that ${fault} while ${phase} cancels the move of a VM that is deleted by force`, (t) => {
      const mesh = new Mesh([3])
      const id = mesh.running('web', 'aa-3')
      const { transport } = mesh.context('aa-3').ports
      const send = transport.send.bind(transport)
      transport.send = (to, protocol, frame) => {
        if (protocol !== PROTOCOL || message.decode(frame).kind !== lost) send(to, protocol, frame)
      }
      const { job } = mesh.value<{ job: string }>('aa-3', 'vm.move', {
        name: 'web',
        to: 'aa-2',
        mode: 'cold',
      })
      mesh.phaseIs('aa-3', job, phase)
      const idOf = (name: string): string => mesh.context(name).config.identity.peer
      if (fault === 'loses power') mesh.host('aa-3').cutPower()
      else for (const other of ['aa-1', 'aa-2']) mesh.cluster.network.cut(idOf('aa-3'), idOf(other))
      mesh.run(60_000)
      mesh.value('aa-1', 'vm.delete', { name: 'web', force: true })
      if (fault === 'loses power') mesh.host('aa-3').start()
      else mesh.cluster.network.heal()
      mesh.run(5_000)
      mesh.until('the job has ended', () => mesh.job('aa-3', job)?.state !== 'running', 60_000)
      t.like(mesh.job('aa-3', job), {
        state: 'cancelled',
        error: 'the move of web was cancelled: the VM was deleted',
      })
      t.deepEqual(mesh.whereRuns(id), [])
    })
