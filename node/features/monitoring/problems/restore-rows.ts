/** Defines the problems of a site that `site restore` has not brought back in full. */
import { namesOf, row } from './row.ts'
import type { PeerName } from '../../../toolkit/lookup.ts'

export const RESTORE_ROWS = {
  'unfinished-restore': row<string>({
    level: 'act',
    of: ({ restore, status }) => (restore === 'unfinished' ? [status.site] : []),
    title: ([site]) => `The restore of ${site} has not ended`,
    text: () =>
      "VMs may be missing or off, and the site's set-up is not backed up meanwhile. Repeat godwit site restore for the rest.",
    next: () => ['godwit', 'site', 'confirm'],
    does: () => 'end the restore without the rest',
  }),
  'unreleased-vm': row<PeerName>({
    level: 'act',
    of: ({ unreleased = [] }) => unreleased,
    title: (vms) => `Restored, but held: ${namesOf(vms)}`,
    text: () =>
      'Another site of the old mesh had replicas, and may run such a VM by now. This mesh cannot see that.',
    next: () => ['godwit', 'site', 'release'],
    does: () => 'start them and their fleets, if no other site runs them',
  }),
}
