/** The firewall rules of a VM's NICs on bridges and the LAN. */
import { Plus } from 'lucide-preact'
import { printRule } from '../../../../drivers/network/rule-text.ts'
import { isOnLink, rulesOf } from '../../../../vm/nic-rules.ts'
import { ActionButton } from '../../parts/actions.tsx'
import { Card } from '../../parts/layout.tsx'
import { Table } from '../../parts/table.tsx'
import { placeOf, type Vm } from '../../state/mesh.ts'
import type { Shown } from './hardware-rows.ts'

export const Firewalls = ({ shown, vm }: { vm: Vm; shown: Shown }) => (
  <>
    {shown.spec.nics.map(
      (card, nic) => isOnLink(card) && <Firewall key={card.mac} nic={nic} shown={shown} vm={vm} />,
    )}
  </>
)

function Firewall({ nic, shown: { digest, spec }, vm }: { nic: number; vm: Vm; shown: Shown }) {
  const { default: otherwise = 'allow', rules } = spec.nics[nic] ?? {}
  const own = { vm: placeOf(vm), nic: String(nic) }
  const basis = digest === undefined ? undefined : { vm: vm.id, digest }
  const opposite = otherwise === 'allow' ? 'deny' : 'allow'
  const tools = (
    <>
      <ActionButton
        label="Add a rule"
        icon={Plus}
        command="vm rule add"
        values={{ ...own, action: 'allow' }}
        fields="action from to port protocol at"
      />
      <ActionButton
        label={`Otherwise ${opposite}`}
        command="vm rule default"
        values={{ ...own, action: opposite }}
      />
    </>
  )
  return (
    <Card title={`Firewall of NIC ${nic}, otherwise ${otherwise}`} aside={tools}>
      <Table
        rows={rulesOf({ rules }).map((rule, at) => ({ text: printRule(rule), number: String(at + 1) }))}
        keyOf={({ number }) => number}
        empty="The NIC has no rule."
        columns={[
          { title: 'Rule', cell: ({ number, text }) => `${number}. ${text}` },
          {
            title: 'Actions',
            kind: 'controls',
            cell: ({ number }) => (
              <ActionButton
                label="Remove"
                subject={`rule ${number}`}
                command="vm rule remove"
                values={{ ...own, number }}
                basis={basis}
                isDangerous
              />
            ),
          },
        ]}
      />
    </Card>
  )
}
