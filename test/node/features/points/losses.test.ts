/** What peers say that a VM would lose, and that it comes true. */
import test from 'ava'
import { lostMsFrom } from '../../../../node/vm/protection/loss.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { TypedMesh } from '../../typed-mesh.ts'

class Sites extends TypedMesh {
  readonly id: string

  constructor() {
    super([3, 1, 1])
    this.id = this.running('web', 'aa-1')
  }

  /** Returns the losses with the host and with the site. The VM's own site and another site must agree. */
  losses(): string {
    this.run(90_000)
    const answers = ['aa-2', 'cc-1'].map((at) => {
      const { loss } = this.value<VmView[]>(at, 'vm.list', {}).find(({ id }) => id === this.id) ?? {}
      return [loss?.host, loss?.site]
        .map((each) => [each?.kind, each?.from ?? []].flat().join(' '))
        .join(', ')
    })
    return [...new Set(answers)].join(' or ')
  }
}

test('only the copy of a holder that is present counts', async (t) => {
  const mesh = new Sites()
  t.is(mesh.losses(), 'whole, whole')
  await mesh.type('vm protect web --replica aa-2 --rpo 30s')
  t.is(mesh.losses(), 'since replica, whole')
  await mesh.type('vm protect web --replica bb --yes')
  t.is(mesh.losses(), 'since replica, since replica')
  mesh.host('bb-1').cutPower()
  t.is(mesh.losses(), 'unknown, unknown')
  await mesh.type('peer remove bb/bb-1 --force --yes')
  t.is(mesh.losses(), 'whole, whole')
})

test('a standby saves all from the loss of a host, and a backup counts where it survives', async (t) => {
  const mesh = new Sites()
  await mesh.type('vm backup web --to /usb --plain --every 2m')
  t.is(mesh.losses(), 'unknown, unknown')
  await mesh.type('vm backup aa/web --to /nas --plain --every 2m', 'bb-1')
  t.is(mesh.losses(), 'since backup, since backup')
  await mesh.type('vm protect web --rpo 0')
  t.is(mesh.losses(), 'nothing standby, since backup')
})

test('a stopped VM with a current replica loses nothing, and does so when its site is lost', async (t) => {
  const mesh = new Sites()
  await mesh.type('vm protect web --replica bb --rpo 30s')
  await mesh.type('vm stop web')
  t.is(mesh.losses(), 'nothing replica, nothing replica')
  await mesh.type('vm start web')
  t.is(mesh.losses(), 'since replica, since replica')
  const count = mesh.guests()[0]?.count ?? Infinity
  await mesh.type('vm stop web')
  t.is(mesh.losses(), 'nothing replica, nothing replica')

  for (const host of mesh.cluster.hostsOf('aa')) host.cutPower()
  mesh.run(120_000)
  t.regex(await mesh.type('site recover aa --to bb --dry-run -o json', 'bb-1'), /"lostMs": *0\b/)
  await mesh.type('site recover aa --to bb --force --recover-mesh --yes', 'bb-1')
  await mesh.type('vm start bb/web', 'bb-1')
  mesh.until('it counts', () => mesh.guests().length === 1)
  t.true((mesh.guests()[0]?.count ?? 0) >= count)
})

test('a stopped VM with a standby is not called wholly lost', async (t) => {
  const mesh = new Sites()
  await mesh.type('vm protect web --rpo 0')
  await mesh.type('vm stop web')
  t.is(mesh.losses(), 'unknown, whole')
})

test('a running VM loses some writes also with a point that is newer than its last report', (t) => {
  t.true(lostMsFrom(undefined, 5_000, 4_000) > 0)
})
