/** Chooses where a VM moves, and how. A forecast reads disks and tests the link, so only the chosen destination gets one. */
import { Redo } from 'lucide-preact'
import { useEffect, useState } from 'preact/hooks'
import { measured, rate, short, size } from '../../../../base/phrases.ts'
import type { Answer } from '../../../../rpc/operations.ts'
import type { Values } from '../../../model/orders.ts'
import { type Checked, readCheck } from '../../../model/refusals.ts'
import { Filter, matches, Pick } from '../../parts/choices.tsx'
import { OrderLines, Progress } from '../../parts/command.tsx'
import { Notes } from '../../parts/dialog.tsx'
import { Fields, Refused } from '../../parts/fields.tsx'
import { Card, Figure, MIB, Remark } from '../../parts/layout.tsx'
import { type Host, hostsAt, mesh, placeOf, type Vm, vmsOn } from '../../state/mesh.ts'
import { go, href } from '../../state/route.ts'
import { type Run, startTask, useDryRun } from '../../state/runs.ts'

/** What `vm move --dry-run` prints. Its warnings are among the notes of the command. */
type Forecast = Answer<'vm.forecast'> & { readonly guest: string }

const DESTINATIONS_SHOWN = 9
const MODES = [
  { mode: '', title: 'Live if possible', text: 'the guest keeps running' },
  { mode: 'warm', title: 'Warm', text: 'never slowed, pauses longer' },
  { mode: 'cold', title: 'Cold', text: 'shuts down, and boots there' },
]

export function MoveTab({ backTo, vm }: { vm: Vm; backTo: string }) {
  const [to, setTo] = useState('')
  const [values, setValues] = useState<Values>({ mode: '' })
  const [run, setRun] = useState<Run>()
  const order = { command: 'vm move', values: { ...values, vm: placeOf(vm), to } } as const
  const exit = run?.state.value.exit
  // A forecast would run the checks in the guest, and a command that is half typed must not run.
  const dry = useDryRun(to !== '' && { ...order, values: { ...order.values, check: '' } }, 'check')
  const checked = dry && readCheck<Forecast>(dry, { ...values, mode: '' })
  const hasBegun = exit === 0 || (exit === null && vm.job !== '')
  useEffect(() => void (hasBegun && go('vm', vm.id, backTo)), [hasBegun])
  return (
    <div class="two reversed">
      <Destinations vm={vm} to={to} onChange={setTo} />
      <div class="stack">
        <Card
          title="Forecast"
          aside={checked?.item?.ranges && <small>the ranges are meant to hold nine times in ten</small>}
        >
          {checked ? (
            <Outlook vm={vm} checked={checked} />
          ) : (
            <p class="pad soft" role="status">
              {to === '' ? 'Choose a destination.' : 'Comparing the disks, and testing the link…'}
            </p>
          )}
        </Card>
        <Card title="How">
          <div class="pad stack">
            <div class="picks" role="radiogroup" aria-label="Mode">
              {MODES.map(({ mode, text, title }) => (
                <Pick
                  key={mode}
                  group="mode"
                  title={title}
                  isChosen={values['mode'] === mode}
                  onChange={() => setValues({ ...values, mode })}
                >
                  {text}
                </Pick>
              ))}
            </div>
            <details>
              <summary>
                <b>All options</b> <span class="soft">time of day, longest pause, bandwidth, checks</span>
              </summary>
              <Fields
                command="vm move"
                names="cutover-window max-downtime bwlimit check:1 map-bridge"
                values={values}
                onChange={setValues}
                refusal={checked?.refusal}
              />
            </details>
            <OrderLines orders={[order]} />
            {run && <Progress run={run} />}
            <div class="row wrap">
              <small class="grow">The move goes on if you close this page.</small>
              <a class="button large" href={href('vm', vm.id, backTo)}>
                Back
              </a>
              <button
                class="button main large"
                disabled={to === '' || exit === null}
                onClick={() => setRun(startTask([order]))}
              >
                <Redo />
                Start the move
              </button>
            </div>
          </div>
        </Card>
      </div>
    </div>
  )
}

function Destinations({ onChange, to, vm }: { vm: Vm; to: string; onChange: (to: string) => void }) {
  const [query, setQuery] = useState('')
  const freeOf = (host: Host): number =>
    vmsOn(host).reduce((free, { memoryMiB }) => free - memoryMiB, host.memoryMiB)
  const rtts = new Map(
    mesh()
      .links.filter(({ a, b }) => a === vm.site || b === vm.site)
      .map(({ a, b, rttMs }) => [a === vm.site ? b : a, rttMs]),
  )
  const destination = (name: string, site: string, hosts: readonly Host[]) => {
    const open = hosts.filter(({ draining, state }) => !draining && (state === 'alive' || state === 'asleep'))
    const rttMs = site === vm.site ? -1 : (rtts.get(site) ?? Infinity)
    const distance = rttMs < 0 ? 'same site' : rttMs < Infinity && `${measured(rttMs, 'ms')} away`
    const room = `${size(Math.max(0, ...open.map(freeOf)) * MIB)} of memory free`
    const refusal = hosts.some(({ draining }) => draining) ? 'is closed to new VMs' : 'does not answer'
    return {
      name,
      rttMs,
      isOpen: open.length > 0,
      text: open.length > 0 ? [distance, room].filter(Boolean).join(' · ') : refusal,
    }
  }
  const all = mesh().sites.flatMap(({ name }) => {
    const hosts = hostsAt(name).filter((host) => !host.witness && (name !== vm.site || host.name !== vm.host))
    if (hosts.length === 0) return []
    // Another site chooses its host itself, unless the operator searches for one.
    const single =
      name === vm.site || query !== '' ? hosts.map((host) => destination(placeOf(host), name, [host])) : []
    return name === vm.site ? single : [destination(name, name, hosts), ...single]
  })
  const found = all
    .filter(({ name }) => matches(name, query))
    .sort((a, b) => Number(b.isOpen) - Number(a.isOpen) || a.rttMs - b.rttMs)
  return (
    <Card title="Move to">
      <div class="pad stack destinations">
        <Filter label="Find a site or host" value={query} onChange={setQuery} />
        {found.slice(0, DESTINATIONS_SHOWN).map(({ isOpen, name, text }) => (
          <Pick
            key={name}
            group="to"
            title={name}
            isChosen={name === to}
            isDisabled={!isOpen}
            onChange={() => onChange(name)}
          >
            {text}
          </Pick>
        ))}
        {found.length > DESTINATIONS_SHOWN && (
          <small>Type a name to find one of {found.length - DESTINATIONS_SHOWN} others.</small>
        )}
        {all.length === 0 && <p class="soft">The mesh has no other host.</p>}
      </div>
    </Card>
  )
}

function Outlook({ checked: { item, notes, refusal }, vm }: { vm: Vm; checked: Checked<Forecast> }) {
  if (refusal !== undefined)
    return (
      <div class="pad">
        <Refused refusal={refusal} />
      </div>
    )
  if (typeof item?.wireBytes !== 'number')
    return (
      <div class="pad stack">
        <Remark tone="warn">No forecast could be made.</Remark>
        <Notes notes={notes} />
      </div>
    )
  const { bytesPerSecond, guest, host, mode, ranges } = item
  const seconds = (value: number): string => short(1_000 * value)
  const range = (key: keyof NonNullable<Forecast['ranges']>, format: (value: number) => string): string => {
    const { high = item[key], low = item[key] } = ranges?.[key] ?? {}
    return low === null || high === null ? 'unknown' : [...new Set([format(low), format(high)])].join(' to ')
  }
  const runsOn = mode === 'live' || mode === 'warm'
  return (
    <>
      <div class="cells">
        <Figure
          label={runsOn ? 'The guest pauses for' : 'The guest is off for'}
          value={range('downtimeSeconds', seconds)}
        >
          at the end of the move
        </Figure>
        <Figure label="The move takes" value={range('seconds', seconds)}>
          {bytesPerSecond !== null && `at about ${rate(8 * bytesPerSecond)}`}
        </Figure>
        <Figure label="Over the link go" value={range('wireBytes', size)}>
          only what the destination lacks
        </Figure>
      </div>
      <div class="section stack">
        {runsOn && (
          <div class="phases">
            <span>
              Runs on <b>{vm.host}</b> while it is copied
            </span>
            <i />
            <span>
              Runs on <b>{host}</b>
            </span>
          </div>
        )}
        <Remark tone="good">{host} has the room and the hardware for it.</Remark>
        {!runsOn && <Remark tone="warn">The guest: {guest}.</Remark>}
        <Notes notes={notes.filter((note) => note.startsWith('warning: '))} />
      </div>
    </>
  )
}
