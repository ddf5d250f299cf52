/** The page of a VM: its heading with the actions, and its tabs. */
import { Camera, Power, Redo, Terminal } from 'lucide-preact'
import { useRef } from 'preact/hooks'
import { ActionButton, ActionMenu } from '../../parts/actions.tsx'
import { EventsCard } from '../../parts/events.tsx'
import { VmJob } from '../../parts/jobs.tsx'
import { ageOf, Card, Heading, Loaded, Missing, Notice } from '../../parts/layout.tsx'
import { powerOffers, snapshotOffer, vmOffers } from '../../parts/offers.tsx'
import { VmState } from '../../parts/vm-table.tsx'
import { mayRun, mesh, type Vm } from '../../state/mesh.ts'
import { useRead } from '../../state/reads.ts'
import { href, route } from '../../state/route.ts'
import { isTrouble, vmTone } from '../../state/tones.ts'
import { ConsoleTab } from './console.tsx'
import { HardwareTab } from './hardware.tsx'
import { MoveTab } from './move.tsx'
import { FailoverButton } from './protection.tsx'
import { ProtectionTab } from './rules.tsx'
import { SerialLog, SummaryTab } from './summary.tsx'

const TABS = {
  '': 'Summary',
  console: 'Console',
  screen: 'Screen',
  hardware: 'Hardware',
  protection: 'Protection',
  events: 'Events',
}
/** A VM that changes its site may be missing from the list for a moment. Its page and its console stay for this time. */
const UNLISTED_MS = 20_000

const isViewer = (tab: string): boolean => tab === 'console' || tab === 'screen'

export function VmPage() {
  const [, id, tab = ''] = route.value
  const listed = mesh().vms.find((each) => each.id === id)
  const last = useRef({ vm: listed, untilMs: 0 })
  if (listed !== undefined)
    last.current = { vm: listed, untilMs: listed.job === '' ? 0 : performance.now() + UNLISTED_MS }
  const vm = performance.now() < last.current.untilMs ? last.current.vm : listed
  return vm === undefined ? <Missing what="VM" /> : <Tabs vm={vm} tab={tab} />
}

function Tabs({ tab, vm }: { vm: Vm; tab: string }) {
  const shown = useRead('vm.show', !isViewer(tab) && { name: vm.id })
  const mayEnter = mayRun('vm console')
  // A console stays connected while another tab of the VM is shown, and a move returns to the tab from which it began.
  const { current: recent } = useRef({ viewer: '', tab: '' })
  if (isViewer(tab) && mayEnter) recent.viewer = tab
  if (tab !== 'move') recent.tab = tab
  const hasTab = (name: string): boolean =>
    !isViewer(name) || (mayEnter && (name === 'console' || (vm.runtime ?? 'qemu') === 'qemu'))
  return (
    <>
      <Heading
        title={vm.name}
        beside={<VmState vm={vm} />}
        above={
          <>
            <a href={href('site', vm.site)}>{vm.site}</a> /{' '}
            <a href={href('host', vm.site, vm.host)}>{vm.host}</a>
          </>
        }
      >
        {mayEnter && (
          <a class="button main wide" href={href('vm', vm.id, 'console')}>
            <Terminal />
            Console
          </a>
        )}
        <ActionButton {...snapshotOffer(vm)} icon={Camera} />
        {mayRun('vm move') && (
          <a class="button" href={href('vm', vm.id, 'move')}>
            <Redo />
            Move
          </a>
        )}
        <ActionMenu label="Power" icon={Power} offers={powerOffers([vm])} />
        <ActionMenu label="More" offers={vmOffers(vm)} />
      </Heading>
      <nav class="tabs" aria-label="Pages of the VM">
        {Object.entries(TABS)
          .filter(([name]) => hasTab(name))
          .map(([name, title]) => (
            <a key={name} href={href('vm', vm.id, name)} aria-current={name === tab ? 'page' : undefined}>
              {title}
            </a>
          ))}
      </nav>
      {vm.seenAt !== null && (
        <Notice tone="bad" action={<FailoverButton vm={vm} />}>
          <b>
            {vm.host} last reported on this VM {ageOf(vm.seenAt)} ago.
          </b>{' '}
          The VM may still run.
        </Notice>
      )}
      {vm.seenAt === null && vm.why !== '' && vm.job === '' && (
        <Notice tone={isTrouble(vmTone(vm)) ? vmTone(vm) : 'sea'}>{vm.why}</Notice>
      )}
      {vm.notices.map((text, at) => (
        <Notice key={at} tone="warn">
          {text}
        </Notice>
      ))}
      {vm.job !== '' && (
        <div class="card">
          <VmJob vm={vm} />
        </div>
      )}
      {recent.viewer !== '' && (
        <ConsoleTab
          key={recent.viewer}
          vm={vm}
          isScreen={recent.viewer === 'screen'}
          isHidden={tab !== recent.viewer}
        />
      )}
      {tab === '' && <SummaryTab vm={vm} shown={shown} />}
      {tab === 'hardware' && (
        <Loaded reading={shown}>{(value) => <HardwareTab vm={vm} shown={value} />}</Loaded>
      )}
      {tab === 'protection' && <ProtectionTab vm={vm} shown={shown} />}
      {tab === 'move' && mayRun('vm move') && <MoveTab vm={vm} backTo={recent.tab} />}
      {tab === 'events' && <EventsCard filter={{ vm: vm.id, limit: 200 }} />}
      {tab === 'events' && mayRun('vm logs') && (
        <Card title="Serial log">
          <SerialLog vm={vm} lines={200} />
        </Card>
      )}
    </>
  )
}
