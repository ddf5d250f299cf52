/** Defines the problems with data that a host's disk has damaged, and that no other peer has supplied so far. */
import { listed } from '../../../base/text.ts'
import type { PeerView } from '../../../rpc/views.ts'
import { isOut, type Known, placeOf, placesOf, row } from './row.ts'

type Harmed = PeerView & { readonly damage: NonNullable<PeerView['damage']> }

const harmed = ({ peers }: Known): Harmed[] =>
  peers.filter((peer): peer is Harmed => peer.damage !== undefined && !isOut(peer))

/** Appends the number of omitted names, because a damage report lists only the first VMs and recovery points. */
const withRest = (names: readonly string[], total: number, what: string): string[] =>
  total > names.length ? [...names, `${total - names.length} more ${what}`] : [...names]

function storedText({ damage: { others, points, pointsTotal } }: Harmed): string {
  const names = points.map(({ point, vm }) => `point ${point} of ${vm}`)
  return [...withRest(names, pointsTotal, 'points'), ...others].join(', ')
}

export const DAMAGE_ROWS = {
  'damaged-vm': row<Harmed>({
    level: 'act',
    of: (known) => harmed(known).filter(({ damage }) => damage.vmsTotal > 0),
    isApart: true,
    title: (peers) => {
      const names = peers.flatMap(({ damage }) => withRest(damage.vms, damage.vmsTotal, 'VMs'))
      return `A disk of ${listed(names)} is damaged on ${placesOf(peers)}`
    },
    text: ([peer]) => {
      const stored = storedText(peer)
      return (
        `The disk of ${peer.name} has a bad sector, and no other peer has supplied the data so far. The guest reads wrong bytes or an error there, and the VM cannot be moved, replicated or backed up. ` +
        'Restore an undamaged point or backup, or overwrite the damaged blocks in the guest and make a snapshot, or export the VM and import it on a sound disk.' +
        (stored && ` Also damaged: ${stored}.`)
      )
    },
    on: ([peer]) => peer,
    next: ([{ damage, site }]) => {
      const [name = ''] = damage.vms
      return ['godwit', 'vm', 'export', placeOf({ site, name }), `./${name}`, '--skip-damaged']
    },
    does: () => 'save all that is sound, and list the damaged blocks',
  }),
  'damaged-data': row<Harmed>({
    level: 'watch',
    of: (known) => harmed(known).filter(({ damage }) => damage.vmsTotal === 0),
    isApart: true,
    title: (peers) => `Stored data is damaged on ${placesOf(peers)}`,
    text: ([peer]) =>
      `The disk of ${peer.name} has a bad sector, and no other peer has supplied the data so far. It harms ${storedText(peer)}. ` +
      'Delete what you do not need, or import the image again from its file. An export with --skip-damaged saves the sound blocks.',
    on: ([peer]) => peer,
    next: ([{ damage, site }]) => {
      const [first] = damage.points
      return first
        ? ['godwit', 'vm', 'points', placeOf({ site, name: first.vm })]
        : ['godwit', 'image', 'list']
    },
    does: ([{ damage }]) =>
      damage.points.length > 0 ? 'see which other points there are' : 'see its images',
  }),
}
