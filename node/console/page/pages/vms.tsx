/** The two lists of all VMs: by their state, and by their protection. */
import { many } from '../../../base/phrases.ts'
import { Deleted } from '../parts/deleted.tsx'
import { ageOf, Heading, Remark } from '../parts/layout.tsx'
import type { Column } from '../parts/table.tsx'
import { NAME_COLUMNS, VmTable } from '../parts/vm-table.tsx'
import { backupOwners, useRepositories } from '../state/backups.ts'
import { mesh, type Vm } from '../state/mesh.ts'
import { vmTone, worstFirst } from '../state/tones.ts'
import { CreateButton } from './create.tsx'
import { ActionButton } from '../parts/actions.tsx'

export const VmsPage = () => (
  <>
    <Heading
      title="VMs and containers"
      above={`${mesh().vms.length} at ${many(mesh().sites.length, 'site')}`}
    >
      <ActionButton
        label="Apply a Compose file"
        command="apply"
        about="The file needs a name, and its variables in its own text, because the console reads no file beside it."
        input="Compose file"
        values={{ file: '-' }}
        fields="dry-run pull prune"
        keepsOutput
      />
      <CreateButton />
    </Heading>
    <VmTable title="All VMs" vms={worstFirst(mesh().vms, vmTone)} />
    <Deleted kind="vm" title="Deleted VMs" />
  </>
)

export function ProtectionPage() {
  const backups = (useRepositories().value ?? []).flatMap((repository) => repository.backups)
  const ownerOf = backupOwners()
  const backedUpAt = new Map(
    backups.toSorted((a, b) => a.at.localeCompare(b.at)).map((backup) => [ownerOf(backup), backup.at]),
  )
  // A VM whose protection fails comes first, and the others follow by their number of copies.
  const rankOf = ({
    backupFault,
    hasStandby,
    id,
    incomplete,
    lines,
    replicaFault,
    safeAt,
    unprotected,
  }: Vm): number =>
    backupFault || replicaFault || incomplete || unprotected || lines.copy?.isFault
      ? 0
      : 1 + [hasStandby, safeAt, backedUpAt.get(id)].filter(Boolean).length
  const aged = (at: string | undefined, fault: string | undefined) => {
    if (fault !== undefined) return <Remark tone="warn">{fault}</Remark>
    return at === undefined ? (
      <span class="soft">none known</span>
    ) : (
      <Remark tone="good">{ageOf(at)} old</Remark>
    )
  }
  const columns: Column<Vm>[] = [
    ...NAME_COLUMNS,
    {
      title: 'Standby',
      kind: 'wide',
      cell: ({ hasStandby, lines: { copy } }) =>
        copy ? (
          <Remark tone={copy.isFault || !hasStandby ? 'warn' : 'good'}>{copy.text}</Remark>
        ) : (
          <span class="soft">none known</span>
        ),
    },
    {
      title: 'Replica',
      cell: ({ incomplete, replicaFault, safeAt, unprotected }) =>
        aged(safeAt, incomplete ? 'not complete yet' : (unprotected ?? replicaFault)),
    },
    { title: 'Backup', cell: ({ backupFault, id }) => aged(backedUpAt.get(id), backupFault) },
  ]
  return (
    <>
      <Heading
        title="Protection"
        above={`As far as ${mesh().peer} knows. The page of a VM asks the VM's own site.`}
      />
      <VmTable
        title="The least protected first"
        columns={columns}
        vms={Object.values(Object.groupBy(mesh().vms, rankOf)).flatMap((vms = []) => vms)}
      />
    </>
  )
}
