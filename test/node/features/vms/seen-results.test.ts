/** What an operator reads right after a change, or after the loss of a host, is true, and a hint can be typed. */
import test from 'ava'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import { describeFailure, nextStep } from '../../../../protocols/errors.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { Mesh } from '../../mesh.ts'

test('a change is read back at once, and the VMs of a lost host do not count as running', (t) => {
  const mesh = new Mesh([3, 1])
  const id = mesh.running('web', 'aa-3')
  mesh.run(15_000)
  for (const [index, at] of ['aa-1', 'aa-2', 'aa-3'].entries()) {
    let read: number | undefined
    mesh
      .context(at)
      .rpc.callLocal('vm.set', { name: 'web', changes: { cpus: 2 + index }, dryRun: false }, () => {
        read = specOf(mesh.vm(at, id)!).cpus
      })
    mesh.until('the answer', () => read !== undefined)
    t.is(read, 2 + index, at)
    mesh.run(500)
  }
  const shown = mesh.value<Answer<'vm.show'>>('bb-1', 'vm.show', { name: 'web' })
  t.deepEqual(
    shown.diskSizesMiB,
    mesh.vm('aa-1', id)?.disks.map(({ bytes }) => Math.ceil(bytes / 2 ** 20)),
  )

  const running = (): number[] =>
    ['aa-1', 'bb-1'].map((at) => mesh.value<StatusView>(at, 'status', {}).vmsRunning)
  t.deepEqual(running(), [1, 1])
  const copied = mesh.ask('aa-1', 'vm.copy', { name: 'web', as: 'web-2' })
  mesh.host('aa-3').cutPower()
  mesh.run(60_000)
  t.deepEqual(running(), [0, 0])
  t.regex(
    copied[0]?.ok === false ? (nextStep(copied[0].failure) ?? '') : '',
    /^godwit job list --filter subject=web[,:]/,
  )
})

test('a snapshot and a backup that are not found are told as that', (t) => {
  t.is(nextStep({ code: 'NAME_TAKEN', what: 'snapshot', name: 's1' }), 'godwit vm snapshot list VM')
  const failure = {
    code: 'NOT_FOUND',
    what: 'backup of a VM',
    name: 'web',
    check: 'godwit backup list /mnt',
  } as const
  t.deepEqual([describeFailure(failure), nextStep(failure)], ['no backup of a VM named web', failure.check])
})
