/** The deleted VMs or volumes that can be undeleted. The card is absent while there are none. */
import type { DeletedKind } from '../../../rpc/operations/deletions.ts'
import { meshWideMs, placeOf } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'
import { ActionButton } from './actions.tsx'
import { ageOf, Card, Unanswered } from './layout.tsx'
import { Table } from './table.tsx'

export function Deleted({ kind, title }: { readonly kind: DeletedKind; readonly title: string }) {
  const { deleted = [], silent = [] } = useRead('deleted.list', { kind }, meshWideMs()).value ?? {}
  if (deleted.length === 0) return null
  return (
    <Card title={title}>
      <Unanswered names={silent} />
      <Table
        rows={deleted}
        keyOf={({ id }) => id}
        empty=""
        columns={[
          { title: 'Name', sortBy: placeOf, cell: (each) => <b>{placeOf(each)}</b> },
          {
            title: 'Deleted',
            sortBy: ({ deletedAt }) => deletedAt,
            cell: ({ deletedAt }) => `${ageOf(deletedAt)} ago`,
          },
          { title: 'Host', kind: 'wide', cell: ({ host }) => host },
          {
            title: 'Actions',
            kind: 'controls',
            cell: (each) => {
              const terms = { subject: placeOf(each), values: { [kind]: `${each.site}/${each.id}` } }
              return (
                <>
                  <ActionButton label="Undelete" command={`${kind} undelete`} {...terms} />
                  <ActionButton label="Purge" command={`${kind} purge`} {...terms} isDangerous />
                </>
              )
            },
          },
        ]}
      />
    </Card>
  )
}
