/** The record `finding/<vm>`: what this peer's backups, verifications and drills have found wrong with a VM's backups. */
import { codec } from '../protocols/codec.ts'
import { type VmId, vmId } from '../protocols/ids.ts'
import { BACKUP_FINDINGS_MAX } from '../protocols/limits.ts'
import { clipped, known, list, type Of, record } from '../protocols/shape.ts'
import { key } from './keyspace.ts'
import type { Op, Store } from './store.ts'

/** `to` is the repository, or for a `replica` the site at which `site recover --drill` has started it. */
const finding = record({
  kind: known('backup', 'verify', 'drill', 'unseen', 'replica'),
  to: clipped(4_096),
  why: clipped(500),
})
export type BackupFinding = Of<typeof finding>
export const backupFindings = list(finding, BACKUP_FINDINGS_MAX)

const stored = codec('backup findings', record({ vm: vmId, findings: backupFindings }))

export const findingsOp = (vm: VmId, findings: readonly BackupFinding[] | undefined): Op =>
  findings === undefined
    ? { kind: 'del', key: key('finding', vm) }
    : { kind: 'put', key: key('finding', vm), value: stored.encode({ vm, findings: [...findings] }) }

export const findingsIn = (store: Pick<Store, 'recovered'>): Map<VmId, readonly BackupFinding[]> =>
  new Map(
    store
      .recovered(key('finding'))
      .map(([, value]) => stored.decode(value))
      .map(({ findings, vm }) => [vm, findings]),
  )
