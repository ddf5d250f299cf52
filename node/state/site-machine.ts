/** The state machine of a site's group: its state (site.ts) and the rows of its commands (commands.ts). */
import type { Epoch } from '../../protocols/epoch.ts'
import type { Failure } from '../../protocols/errors.ts'
import { type CommandOf, machineOf } from './commands.ts'
import { isRemoved } from './mesh.ts'
import { forbidden, type Proposal } from './access/proposers.ts'
import { ARRIVALS } from './site-commands/arrivals.ts'
import { DELETIONS } from './site-commands/deletions.ts'
import { HOSTS } from './site-commands/hosts.ts'
import { IMAGES } from './site-commands/images.ts'
import { MOVES } from './site-commands/moves.ts'
import { PAIR_COMMANDS } from './site-commands/failover.ts'
import { PLAN_COMMANDS } from './site-commands/plans.ts'
import { POINT_COMMANDS } from './site-commands/points.ts'
import { POLICY_COMMANDS } from './site-commands/policies.ts'
import { QUEUE_VERDICTS, queueable } from './site-commands/queue.ts'
import { VMS } from './site-commands/vms.ts'
import { emptySite, siteState, type SiteState } from './site.ts'
import { SETUP_COMMANDS } from './site-commands/setup.ts'
import { SLEEP_COMMANDS } from './site-commands/sleep.ts'
import { ADDRESS_COMMANDS, takingAddresses } from './site-commands/addresses.ts'
import { PROJECT_COPY } from './site-commands/projects.ts'
import { FLEET_ENTRIES } from './site-commands/fleets.ts'
import { bringingVolumes, VOLUME_COMMANDS } from './site-commands/volumes.ts'
import { STEPS, TRANSITION } from './site-commands/transitions.ts'
import { withdrawable, WITHDRAWALS } from './site-commands/withdrawals.ts'

const rows = {
  ...HOSTS,
  ...IMAGES,
  ...VMS,
  'vm-create': queueable(withdrawable(takingAddresses(bringingVolumes(VMS['vm-create'], 'point')))),
  'vm-want': queueable(VMS['vm-want']),
  'vm-spec': queueable(VMS['vm-spec']),
  'vm-delete': queueable(VMS['vm-delete']),
  ...DELETIONS,
  'vm-undelete': takingAddresses(DELETIONS['vm-undelete']),
  ...QUEUE_VERDICTS,
  ...MOVES,
  ...ARRIVALS,
  ...PAIR_COMMANDS,
  ...PLAN_COMMANDS,
  ...POINT_COMMANDS,
  ...PROJECT_COPY,
  ...SLEEP_COMMANDS,
  ...POLICY_COMMANDS,
  ...ADDRESS_COMMANDS,
  'address-issue': withdrawable(ADDRESS_COMMANDS['address-issue']),
  'vm-addresses': takingAddresses(ADDRESS_COMMANDS['vm-addresses']),
  ...FLEET_ENTRIES,
  ...VOLUME_COMMANDS,
  ...STEPS,
  ...TRANSITION,
  ...WITHDRAWALS,
  ...SETUP_COMMANDS,
}

export type SiteCommand = CommandOf<typeof rows>

/** The site's state machine. A command that gives a VM an epoch answers with that epoch. */
export const SITE = machineOf<SiteState, SiteCommand, Epoch | undefined>('site command', {
  empty: emptySite,
  state: siteState,
  rows,
})
export const { apply: applySite, command: siteCommand } = SITE

/** Returns why a peer may not propose a command to the group of the site `siteId`. */
export function refusesSiteProposal(
  command: SiteCommand,
  siteId: string | undefined,
  proposal: Proposal<SiteState>,
): Failure | undefined {
  const { from, mesh, site } = proposal
  if (isRemoved(mesh, from)) return { code: 'NOT_ADMITTED', peer: from }
  if (siteId === undefined || site !== siteId)
    return { code: 'FORBIDDEN', what: command.kind, peer: from, allowed: 'site' }
  return forbidden(SITE.rows[command.kind].by, command, proposal)
}
