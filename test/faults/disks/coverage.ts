/** Which operations take part in the lab. Every operation that changes a subject with disks is used by a step, or is excused here. */
import { type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import { STEPS } from './steps/all.ts'

/** The subjects that have no disks. The name of an operation begins with its subject, as `token.create` does. */
const WITHOUT_DISKS = [
  'alert',
  'escrow',
  'network',
  'operator',
  'owner-key',
  'policy',
  'project',
  'raft',
  'recovery-key',
  'signature',
  'token',
]

/** The operations of other subjects that take no part, by the reason. */
export const EXCEPTIONS: Readonly<Record<string, readonly Method[]>> = {
  'They change who may do what, and no disk.': ['site.limit', 'site.grant', 'vm.seal'],
  'They change addresses, votes, labels or budgets, and no disk.': [
    'peer.address',
    'site.recover.mesh',
    'site.witness',
    'peer.label',
    'site.overdraw',
  ],
  'They only change which repositories a peer lists, and which URLs it calls.': [
    'backup.disconnect',
    'backup.ping',
  ],
  'They lead into a guest, which then writes its disks as any guest does.': [
    'vm.console',
    'vm.screen',
    'vm.cp',
    'vm.forward',
    'vm.set-user-data',
  ],
  'They only decide when to create, change, move, protect or delete a VM, and then do what the steps do.': [
    'fleet.order',
    'fleet.upload',
    'fleet.publish',
    'fleet.rollback',
    'fleet.delete',
    'fleet.steer',
    'queue.add',
    'balance.start',
    'peer.sleep',
    'peer.wake',
    'site.release',
  ],
  'They end a host or a site for good, and the lab has none to spare. The chain does that with real peers.': [
    'peer.remove',
    'site.remove',
  ],
  'They read chunks as an export does, for a program outside the mesh: a BitTorrent client or libguestfs.': [
    'image.publish',
    'image.unpublish',
    'vm.files',
    'backup.load',
    'backup.files',
  ],
  'It is `vm.create` with UEFI variables, and the guest of the lab boots by BIOS. The step `import` has the same disks.':
    ['vm.import'],
}

const mayHaveDisks = (method: string): boolean =>
  !WITHOUT_DISKS.some((subject) => method.startsWith(`${subject}.`))

/** The operations that may change a disk, and that neither a step nor an exception names. */
export function leftOut(): string[] {
  const named = new Set<string>([...used(), ...Object.values(EXCEPTIONS).flat()])
  return Object.entries(OPERATIONS).flatMap(([method, { changes }]) =>
    changes && mayHaveDisks(method) && !named.has(method) ? method : [],
  )
}

export const used = (): Method[] => Object.values(STEPS).flatMap(({ uses = [] }) => uses)
