/** The tab in which a VM's hardware and options are changed. */
import { Plus } from 'lucide-preact'
import { ActionButton, ActionMenu, type Offer } from '../../parts/actions.tsx'
import { Card, Notice } from '../../parts/layout.tsx'
import { forVms } from '../../parts/offers.tsx'
import { Table } from '../../parts/table.tsx'
import { placeOf, type Vm } from '../../state/mesh.ts'
import {
  additionsTo,
  type Change,
  hardwareOf,
  isQemu,
  optionsOf,
  type Row,
  type Shown,
  useGuestFacts,
} from './hardware-rows.ts'
import { Firewalls } from './firewall.tsx'

export function HardwareTab({ shown, vm }: { vm: Vm; shown: Shown }) {
  const atNextStart = useGuestFacts(shown).value?.atNextStart
  const waiting = atNextStart ?? []
  const offerOf = (given: Change, part?: string): Offer => {
    const { fields = '', isHot = false, isOfList, values, ...change } = given
    const now = isHot && isQemu(shown) && vm.state === 'running'
    return {
      about: '',
      ...change,
      command: 'vm set',
      subject: part === undefined ? placeOf(vm) : `${part} (${placeOf(vm)})`,
      fields: now ? `${fields} now` : fields,
      values: { vm: placeOf(vm), now, ...(isOfList && { 'if-digest': shown.digest }), ...values },
    }
  }
  const tableOf = (rows: readonly Row[], title: string) => (
    <Table
      rows={rows}
      keyOf={(row) => rows.indexOf(row)}
      empty=""
      columns={[
        { title, cell: ({ part }) => <span class="soft">{part}</span> },
        {
          title: 'Setting',
          cell: ({ key = '', text }) => (
            <>
              {text}{' '}
              {waiting.includes(key) && (
                <small class="below sea">the running guest may differ until its next start</small>
              )}
            </>
          ),
        },
        {
          title: 'Actions',
          kind: 'controls',
          cell: ({ changes, part }) =>
            changes.map((change) => <ActionButton key={change.label} {...offerOf(change, part)} />),
        },
      ]}
    />
  )
  return (
    <>
      {waiting.length > 0 && (
        <Notice tone="sea" action={<ActionButton label="Restart" command="vm restart" {...forVms([vm])} />}>
          The guest gets these changes at its next start:{' '}
          {waiting.join(', ').replace('MiB', '').replace('nics', 'NICs and ports')}.
        </Notice>
      )}
      <div class="two halves">
        <Card
          title="Hardware"
          aside={
            <ActionMenu
              label="Add"
              icon={Plus}
              offers={additionsTo(shown).map((change) => offerOf(change))}
            />
          }
        >
          {tableOf(hardwareOf(shown, atNextStart), 'Part')}
        </Card>
        <Card title="Options">{tableOf(optionsOf(shown), 'Option')}</Card>
      </div>
      <Firewalls shown={shown} vm={vm} />
    </>
  )
}
