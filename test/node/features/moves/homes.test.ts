/** A move is cancelled by force after the VM's old site has let it go: its host has the site take the VM back. */
import test from 'ava'
import { emptyMesh } from '../../../../node/state/mesh.ts'
import { emptySite } from '../../../../node/state/site.ts'
import { type SiteCommand, applySite } from '../../../../node/state/site-machine.ts'
import type { Dependencies } from '../../../../node/features/moves/host/outcome.ts'
import { Homes } from '../../../../node/features/moves/host/homes.ts'
import type { Epoch } from '../../../../protocols/epoch.ts'

const vm = 'hill-01JD0000000000000000000VM1'
const m = '01JD0000000000000000000MV1'
const grant = {
  vm,
  name: 'web',
  spec: '{}',
  disks: [],
  wanted: 'running' as const,
  epoch: [0, 1, 0, 1] as Epoch,
}
const forced: Epoch = [7, 2, 0, 0]

function proposals(promisedTo: string | undefined, site = emptySite()): SiteCommand[] {
  const found: SiteCommand[] = []
  const mesh = { ...emptyMesh(), moves: { [vm]: { m, vm, state: 'cancelled' } } }
  const deps = {
    self: 'hill-2',
    site: 'hill',
    vms: { grantOf: () => grant, promisedTo: () => promisedTo, hasGivenUp: () => false },
    agreement: {
      mesh: { level: 99, state: { ...mesh, homes: { [vm]: { site: 'hill', epoch: forced, unsafe: true } } } },
      site: { role: 'follower', level: 99, appliedIndex: 9, state: site },
      proposeSite: (command: SiteCommand) => found.push(command),
    },
  } as unknown as Dependencies
  new Homes(deps).tick()
  return found
}

test('the host that holds the VM writes it down under the epoch that was given by force', (t) => {
  const [adoption, ...more] = proposals(undefined)
  t.like(adoption, {
    kind: 'vm-transition',
    step: { kind: 'vm-adopt', m, vm, host: 'hill-2', epoch: forced },
  })
  t.deepEqual(more, [])
  const site = emptySite()
  applySite(site, adoption as SiteCommand, 99)
  t.like(site.vms[vm], { name: 'web', host: 'hill-2', epoch: forced })
  t.deepEqual(proposals(undefined, site), [])
})

test('neither a VM that is promised to a move, nor one that was deleted here', (t) => {
  t.deepEqual(proposals(m), [])
  t.deepEqual(proposals(undefined, { ...emptySite(), tombstones: [{ vm, epoch: [0, 1, 0, 1] }] }), [])
})
