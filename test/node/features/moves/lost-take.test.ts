/**
 * The mesh's group is recovered on one host while its majority lives on. The majority's log accepts a take, then gives way to the
 * recovered one, which lacks it. The destination has the recovered log by then, so it never learns that it was given the VM.
 */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

const MAJORITY = ['aa-1', 'aa-2', 'aa-3']

for (const [recovered, isIntended] of [
  ['has the intent', true],
  ['knows nothing of the move', false],
] as const)
  test(`a VM returns whose take is lost before its destination has it: the recovered log ${recovered}`, (t) => {
    const mesh = new Mesh([3, 1, 1], 3)
    const id = mesh.running('web', 'aa-2')
    const { network } = mesh.cluster
    const peer = (name: string): string => mesh.host(name).terms.id
    const generation = (name: string): number => mesh.context(name).agreement.mesh.generation
    const cutOff = (): void => {
      for (const name of [...MAJORITY, 'bb-1']) network.cut(peer(name), peer('cc-1'))
    }
    if (!isIntended) cutOff()
    mesh.slowDisks('bb-1', 5_000)
    const job = mesh.move('aa-2', 'web', 'bb-1')
    mesh.phaseIs('aa-2', job, 'preparing')
    if (isIntended) cutOff()
    mesh.host('cc-1').kill()
    mesh.host('cc-1').recover('mesh', () => mesh.host('cc-1').start())

    const { transport } = mesh.context('bb-1').ports
    const request = transport.request.bind(transport)
    transport.request = (to, protocol, frame, ...rest) => {
      // The take still arrives, but the destination hears nothing of its commit.
      if (Buffer.from(frame).includes('move-take'))
        for (const name of MAJORITY) network.cutOneWay(peer(name), peer('bb-1'))
      return request(to, protocol, frame, ...rest)
    }
    mesh.until('the site forgets the VM', () => mesh.vm('aa-2', id) === undefined)
    for (const name of MAJORITY) network.cut(peer(name), peer('bb-1'))
    network.healPair(peer('bb-1'), peer('cc-1'))
    mesh.until('the destination has the recovered log', () => generation('bb-1') > 0, 60_000)
    t.deepEqual([mesh.context('bb-1').vms.grantOf(id), mesh.whereRuns(id)], [undefined, []])

    network.heal()
    mesh.until(
      'the majority has the recovered log',
      () => MAJORITY.every((name) => generation(name) > 0),
      60_000,
    )
    mesh.until('it runs', () => mesh.whereRuns(id).length > 0, 60_000)
    // The mesh's log lets it run; its site adopts it after that (node/features/moves/host/homes.ts).
    mesh.until('its site has it again', () => mesh.vm('aa-1', id) !== undefined, 2_000)
    t.deepEqual(mesh.whereRuns(id), ['aa-2'])
    t.is(mesh.vm('aa-1', id)?.host, peer('aa-2'))
  })

test('a source keeps a VM until the host that took it has confirmed that it has it, also over a restart', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-2')
  const { network } = mesh.cluster
  const source = mesh.host('aa-2')
  const destination = mesh.host('bb-1')
  mesh.slowDisks('bb-1', 2_000)
  const job = mesh.move('aa-2', 'web', 'bb-1')
  mesh.phaseIs('aa-2', job, 'preparing')
  network.cut(source.terms.id, destination.terms.id)
  mesh.until('it runs there', () => mesh.whereRuns(id).join() === 'bb-1')
  mesh.until('the site forgets it', () => mesh.vm('aa-2', id) === undefined)
  source.kill()
  source.start()
  mesh.run(5_000)
  t.is(mesh.context('aa-2').vms.promisedTo(id), job)
  network.heal()
  mesh.until('its grant has ended', () => mesh.context('aa-2').vms.grantOf(id) === undefined, 300_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  t.is(source.disks.keptCopies().length, 1)
})
