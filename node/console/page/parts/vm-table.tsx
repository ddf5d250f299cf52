/** A table of VMs, from which the operator can select several for one command. */
import { Power } from 'lucide-preact'
import { useState } from 'preact/hooks'
import { size } from '../../../base/phrases.ts'
import { mayRun, placeOf, setup, type Vm } from '../state/mesh.ts'
import { href } from '../state/route.ts'
import { vmTone } from '../state/tones.ts'
import { ActionButton, ActionMenu } from './actions.tsx'
import { Filter, matches } from './choices.tsx'
import { ageOf, capitalised, Card, Dot, MIB } from './layout.tsx'
import { forVms, powerOffers, protectOffer } from './offers.tsx'
import { type Column, Table } from './table.tsx'

export const VmState = ({ vm }: { vm: Vm }) => (
  <span>
    <Dot tone={vmTone(vm)} />{' '}
    {vm.seenAt === null ? capitalised(vm.state) : `Was ${vm.state} ${ageOf(vm.seenAt)} ago`}
    {(vm.health === 'unhealthy' || vm.health === 'given-up') && ', unhealthy'}
  </span>
)

export const NAME_COLUMNS: Column<Vm>[] = [
  {
    title: 'Name',
    sortBy: ({ name }) => name,
    cell: ({ id, name }) => (
      <a href={href('vm', id)}>
        <b>{name}</b>
      </a>
    ),
  },
  { title: 'Site', sortBy: ({ site }) => site, cell: ({ site }) => site },
]

const USUAL_COLUMNS: Column<Vm>[] = [
  ...NAME_COLUMNS,
  { title: 'Host', kind: 'wide', sortBy: ({ host }) => host, cell: ({ host }) => host },
  {
    title: 'State',
    sortBy: ({ state }) => state,
    cell: (vm) => (
      <>
        <VmState vm={vm} />
        <small class="below">{vm.why || vm.incomplete}</small>
      </>
    ),
  },
  { title: 'CPUs', kind: 'wide', sortBy: ({ cpus }) => cpus, cell: ({ cpus }) => cpus },
  {
    title: 'Memory',
    kind: 'wide',
    sortBy: ({ memoryMiB }) => memoryMiB,
    cell: ({ memoryMiB }) => size(memoryMiB * MIB),
  },
]

export function VmTable({
  columns = USUAL_COLUMNS,
  title = 'VMs',
  vms,
}: {
  vms: readonly Vm[]
  title?: string
  columns?: Column<Vm>[]
}) {
  const [query, setQuery] = useState('')
  const [ids, setIds] = useState<ReadonlySet<string>>(new Set())
  const rows =
    query === '' ? vms : vms.filter((vm) => matches(`${placeOf(vm)} ${vm.host} ${vm.state}`, query))
  // A VM that the filter hides is not selected, so that no command concerns a VM that the operator cannot see.
  const selected = rows.filter(({ id }) => ids.has(id))
  const selector: Column<Vm> = {
    title: 'Selected',
    kind: 'controls',
    cell: (vm) => (
      <input
        type="checkbox"
        aria-label={`Select ${placeOf(vm)}`}
        checked={ids.has(vm.id)}
        onChange={() => setIds(ids.symmetricDifference(new Set([vm.id])))}
      />
    ),
  }
  const tools = (
    <>
      {selected.length > 0 && (
        <>
          <small>{selected.length} selected</small>
          <button
            class="button"
            onClick={() => setIds(new Set(selected.length < rows.length ? rows.map(({ id }) => id) : []))}
          >
            {selected.length < rows.length ? `Select all ${rows.length}` : 'Select none'}
          </button>
          <ActionMenu label="Power" icon={Power} offers={powerOffers(selected)} />
          <ActionButton
            label="Move"
            command="vm move"
            // An operator of one site may not use `auto`, which could choose another site.
            {...forVms(selected, { to: setup().rights.site ?? 'auto' })}
            fields="to mode"
            hasPreview
          />
          <ActionButton {...protectOffer(selected)} />
        </>
      )}
      <Filter label="Filter the VMs" value={query} onChange={setQuery} />
    </>
  )
  return (
    <Card title={title} aside={vms.length > 0 && tools}>
      <Table
        rows={rows}
        keyOf={({ id }) => id}
        columns={mayRun('vm start') ? [selector, ...columns] : columns}
        empty={vms.length === 0 ? 'No VM is known here.' : 'No VM matches the filter.'}
      />
    </Card>
  )
}
