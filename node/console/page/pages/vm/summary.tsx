/** The first tab of a VM: its protection and load, how to reach it, its hardware, and its latest events. */
import { useState } from 'preact/hooks'
import { eventOf } from '../../../../endpoints/status/page-items.ts'
import { size, when } from '../../../../base/phrases.ts'
import type { Answer } from '../../../../rpc/operations.ts'
import { defaultPasswordIn, defaultUserIn } from '../../../../vm/user-data/cloud-defaults.ts'
import { CopyButton, Output, ShellLines } from '../../parts/command.tsx'
import { useEvents } from '../../parts/events.tsx'
import { LoadCard } from '../../parts/graphs.tsx'
import { Card, Facts, Loaded, MIB } from '../../parts/layout.tsx'
import { mayAsk, mayRun, nowMs, placeOf, type Vm } from '../../state/mesh.ts'
import { read, type Reading, useRead } from '../../state/reads.ts'
import { href } from '../../state/route.ts'
import { hardwareOf, isQemu, type Shown, useGuestFacts } from './hardware-rows.ts'
import { ProtectionCard, useHistory } from './protection.tsx'

/** Matches the escape sequences with which a guest sets colours and moves the cursor. */
const ESCAPES = /\p{Cc}\[[\d;?!=]*[a-z]|[^\P{Cc}\n\t]/giu

export function SummaryTab({ shown, vm }: { vm: Vm; shown: Reading<Shown> }) {
  const link = (tab: string, text: string) => <a href={href('vm', vm.id, tab)}>{text}</a>
  const change = mayRun('vm set') ? 'Change' : 'Details'
  const addresses = useGuestFacts(shown.value)
  const waiting = addresses.value?.atNextStart
  const listed = [
    { part: 'CPUs', text: vm.cpus },
    { part: 'Memory', text: size(vm.memoryMiB * MIB) },
  ]
  return (
    <div class="two slim">
      <div class="stack">
        <ProtectionCard vm={vm} shown={shown} history={useHistory(vm)} aside={link('protection', change)} />
        <LoadCard id={vm.id} trafficNote={shown.value && trafficNoteFor(shown.value)} />
      </div>
      <div class="stack">
        <Access vm={vm} shown={shown.value} reading={addresses} />
        <Card title="Hardware" aside={link('hardware', change)}>
          <Facts
            rows={(shown.value ? hardwareOf(shown.value, waiting) : listed).map(({ part, text }) => [
              part,
              text,
            ])}
          />
        </Card>
        <Card title="Lately" aside={link('events', 'All events')}>
          <Loaded reading={useEvents({ vm: vm.id, limit: 3 })}>
            {(events) =>
              events.length === 0 ? (
                <p class="pad soft">No event is known.</p>
              ) : (
                <Facts
                  rows={events.toReversed().map((event) => [when(event.at, nowMs()), eventOf(event).text])}
                />
              )
            }
          </Loaded>
        </Card>
        {mayRun('vm logs') && vm.seenAt === null && <SerialLog vm={vm} lines={6} />}
      </div>
    </div>
  )
}

function trafficNoteFor(shown: Shown): string | undefined {
  const { isolation, nics } = shown.spec
  if (nics.length === 0) return 'The VM has no NIC.'
  const isUncounted = (isQemu(shown) || isolation === 'vm') && nics.some(({ kind }) => kind === 'user')
  return isUncounted ? 'QEMU does not count the traffic of a NIC behind its host (NAT).' : undefined
}

export const SerialLog = ({ lines, vm }: { vm: Vm; lines: number }) => (
  <Loaded reading={useRead('vm.logs', { name: vm.id, lines })}>
    {(log) => (
      <Output
        label="The end of the serial log"
        text={log.lines.join('\n').replaceAll(ESCAPES, '') || 'The guest has written nothing.'}
      />
    )}
  </Loaded>
)

function Access({
  reading,
  shown,
  vm,
}: {
  vm: Vm
  shown: Shown | undefined
  reading: Reading<Answer<'vm.addresses'>>
}) {
  const [login, setLogin] = useState('')
  // The host records each read of the user data, so it is read only on request.
  const reveal = (): void =>
    void read('vm.user-data', { name: vm.id })
      .then(
        ({ userData }) => loginIn(userData),
        ({ message }: Error) => message,
      )
      .then(setLogin)
  const isContainer = vm.runtime === 'container'
  const hasLogin = mayAsk('vm.user-data') && shown?.spec.cloudInit !== undefined && !isContainer
  const { addresses = [], forwards = [] } = reading.value ?? {}
  const all = [...new Set([...(shown?.networks ?? []), ...addresses].map(({ address }) => address))]
  const absence = whyNoAddress(shown?.spec.nics)
  const health = shown?.vm.health
  return (
    <Card
      title="Reach it"
      aside={
        hasLogin && (
          <button class="link" onClick={login ? () => setLogin('') : reveal}>
            {login ? 'Hide' : 'Show'} the password
          </button>
        )
      }
    >
      <Facts
        rows={[
          [
            'Address',
            all.length === 0 ? (
              <span class="soft">{absence}</span>
            ) : (
              all.map((address) => (
                <p key={address}>
                  <b>{address}</b> <CopyButton label={`Copy ${address}`} text={address} />
                </p>
              ))
            ),
          ],
          ...(vm.state === 'failed' ? [] : forwards).map(
            ({ address, guestPort, port, protocol }) =>
              [
                `Port ${guestPort}`,
                `${/^(0\.0\.0\.0|::|)$/.test(address) ? vm.host : address}:${port}/${protocol}`,
              ] as const,
          ),
          ['Health', health && [health.state, health.why].filter(Boolean).join(': ')],
          ['Login', login],
        ]}
      />
      {mayRun('vm console') && (
        <div class="pad">
          <ShellLines
            lines={[
              ['godwit', 'vm', ...(isContainer ? ['exec', placeOf(vm), '--', 'ls'] : ['ssh', placeOf(vm)])],
            ]}
          />
        </div>
      )}
    </Card>
  )
}

function whyNoAddress(nics: Shown['spec']['nics'] | undefined): string {
  if (nics?.every(({ kind }) => kind === 'user') !== true) return 'not known'
  return nics.length === 0 ? 'It has no NIC.' : 'It is behind its host, so only forwarded ports reach it.'
}

function loginIn(userData: string): string {
  const password = defaultPasswordIn(userData)
  return password === undefined
    ? 'Godwit has set no password.'
    : `${defaultUserIn(userData) ?? 'the default user'}, with the password ${password}`
}
