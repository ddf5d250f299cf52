/** The commands for VMs and hosts that several pages and the search offer. */
import { type Host, placeOf, type Vm } from '../state/mesh.ts'
import { go } from '../state/route.ts'
import type { Offer } from './actions.tsx'
import { ShellLines } from './command.tsx'

/** Returns the part of an offer that names its VMs. */
export function forVms(
  vms: readonly Vm[],
  values: Offer['values'] = {},
): Required<Pick<Offer, 'subject' | 'values'>> {
  const names = vms.map(placeOf)
  return {
    subject: names.length === 1 ? names.join() : `${names.length} VMs`,
    values: { vm: names, ...values },
  }
}

export function powerOffers(vms: readonly Vm[]): (Offer | false)[] {
  const some = (...states: Vm['state'][]): boolean => vms.some(({ state }) => states.includes(state))
  const mayBeOn = vms.some(({ state, wanted }) => state !== 'stopped' || wanted === 'running')
  const named = forVms(vms)
  return [
    some('stopped', 'failed', 'asleep') && { label: 'Start', command: 'vm start', ...named },
    some('paused') && { label: 'Resume', command: 'vm resume', ...named },
    mayBeOn && { label: 'Shut down', command: 'vm stop', ...named },
    some('running', 'stopping') && { label: 'Restart', command: 'vm restart', fields: 'kill', ...named },
    vms.length === 1 && {
      label: 'Boot once from…',
      command: some('running') ? 'vm restart' : 'vm start',
      fields: 'boot',
      ...forVms(vms, { boot: 'cdrom' }),
    },
    some('running') && { label: 'Pause', command: 'vm pause', ...named },
    mayBeOn && {
      label: 'Power off',
      command: 'vm stop',
      ...forVms(vms, { kill: true }),
      about: 'The guest ends at once, and loses what it has not written to its disks.',
      isDangerous: true,
    },
  ]
}

export const snapshotOffer = (vm: Vm): Offer => ({
  label: 'Snapshot',
  command: 'vm snapshot create',
  ...forVms([vm]),
  fields: vm.state === 'running' ? 'snapshot description memory' : 'snapshot description',
})

export const failoverOffer = (vm: Vm): Offer => ({
  label: 'Fail over',
  command: 'vm failover',
  ...forVms([vm]),
  fields: 'to as force early',
  hasPreview: true,
  isDangerous: true,
})

export const vmOffers = (vm: Vm): Offer[] => [
  {
    label: 'Clone',
    command: 'vm copy',
    ...forVms([vm]),
    fields: 'name start',
    about:
      'The new VM gets a copy of the disks, and the same settings and protection, including scheduled backups.',
  },
  { label: 'Rename', command: 'vm rename', ...forVms([vm]), fields: 'name' },
  { label: 'Delete', command: 'vm delete', ...forVms([vm]), isDangerous: true, onDone: () => go('vms') },
]

export const protectOffer = (vms: readonly Vm[]): Offer => ({
  label: 'Protect',
  command: 'vm protect',
  ...forVms(vms),
  fields: 'every keep replica:1',
  about:
    'Each field that you fill replaces that setting in all these VMs. A shorter time under Keep also deletes older points.',
  keepsOutput: true,
})

export const siteBackupOffer = (site: string): Offer => ({
  label: 'Back up the site',
  subject: site,
  command: 'site protect',
  values: { at: '02:30' },
  fields: 'backup at keep drill ping replica',
  about:
    "All VMs, containers and free volumes are backed up now and then each day, also later ones. The owner's key opens the backups. If the site has none yet, the output names its file. Store a copy away from your hosts.",
  keepsOutput: true,
})

export function hostOffers(host: Host): (Offer | false)[] {
  const peer = placeOf(host)
  const drain = { command: 'peer drain', subject: peer } as const
  return [
    host.state === 'asleep' && { label: 'Wake', command: 'peer wake', subject: peer, values: { peer } },
    (!host.draining || host.vms > 0) && {
      ...drain,
      label: 'Drain',
      values: { peer, 'move-vms': true },
      fields: 'move-vms to',
      hasPreview: true,
    },
    host.draining && {
      ...drain,
      label: 'End the drain',
      about: 'The host may have votes and VMs again.',
      values: { peer },
      fields: 'move-back',
      complete: (values) => ({ ...values, undo: values['move-back'] !== true }),
    },
  ]
}

export const addHostOffer = (site: string): Offer => ({
  label: 'Add a host',
  command: 'token create',
  values: { site },
  fields: 'site trusted limited expiry',
  keepsOutput: true,
  about: (
    <>
      This creates a token that admits one host. A new site name founds that site, which must be either
      trusted or limited. Install Godwit on the host, type these commands there, and paste the token when you
      are asked for it.
      <ShellLines
        lines={[
          ['godwit', 'join'],
          ['systemctl', 'enable', '--now', 'godwit'],
        ]}
      />
    </>
  ),
})
