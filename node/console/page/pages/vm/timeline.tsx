/** Draws a VM's recovery points with a lane for each holder, and offers to restore the chosen point. */
import { ChevronLeft, ChevronRight } from 'lucide-preact'
import { useState } from 'preact/hooks'
import { clock, day } from '../../../../base/phrases.ts'
import { axisFor, type Moment } from '../../../model/timeline.ts'
import { ActionButton } from '../../parts/actions.tsx'
import { nowMs, placeOf, type Vm } from '../../state/mesh.ts'

const LANE_PX = 24
const AXIS_PX = 20
const BACKUPS = 'backups'
const KEY_STEPS: Readonly<Record<string, number>> = {
  ArrowLeft: -1,
  ArrowRight: 1,
  PageDown: -10,
  PageUp: 10,
  Home: -Infinity,
  End: Infinity,
}

const lanesOf = ({ holders, places }: Moment): string[] => [
  ...holders.map((holder) => `on ${holder}`),
  ...(places.length > 0 ? [BACKUPS] : []),
]
const nameOf = ({ at, snapshot }: Moment): string =>
  `${snapshot && `${snapshot}, `}${day(at)} ${clock(at, true)}`

export function Timeline({ moments, vm }: { vm: Vm; moments: readonly Moment[] }) {
  const [chosenId, setChosenId] = useState<string>()
  const chosen = moments.find(({ id }) => id === chosenId) ?? moments.at(-1)
  if (chosen === undefined) return null
  const index = moments.indexOf(chosen)
  const now = nowMs()
  const axis = axisFor(now - Date.parse((moments[0] ?? chosen).at))
  const xOf = ({ at }: Moment): number => axis.percentOf(now - Date.parse(at))
  const lanes = [...new Set(moments.flatMap(lanesOf))].sort(
    (a, b) => Number(a === BACKUPS) - Number(b === BACKUPS),
  )
  const height = lanes.length * LANE_PX
  const step = (by: number): void =>
    setChosenId(moments[Math.max(0, Math.min(moments.length - 1, index + by))]?.id)
  const onKeyDown = (event: KeyboardEvent): void => {
    const by = KEY_STEPS[event.key]
    if (by === undefined) return
    event.preventDefault()
    step(by)
  }
  const onClick = ({ clientX, currentTarget }: MouseEvent & { currentTarget: Element }): void => {
    const { left, width } = currentTarget.getBoundingClientRect()
    const distanceOf = (moment: Moment): number => Math.abs(xOf(moment) - (100 * (clientX - left)) / width)
    setChosenId(moments.reduce((best, each) => (distanceOf(each) < distanceOf(best) ? each : best)).id)
  }
  return (
    <>
      <div class="section lanes" style={{ lineHeight: `${LANE_PX}px` }}>
        <div class="soft">
          {lanes.map((lane) => (
            <p key={lane} class="clipped">
              {lane}
            </p>
          ))}
        </div>
        <div
          role="slider"
          tabIndex={0}
          aria-label="Recovery point"
          aria-valuemin={1}
          aria-valuemax={moments.length}
          aria-valuenow={index + 1}
          aria-valuetext={nameOf(chosen)}
          onKeyDown={onKeyDown}
          onClick={onClick}
        >
          <svg height={height + AXIS_PX} aria-hidden="true">
            {axis.marks.map(({ label, percent }) => (
              <svg key={label} x={`${percent}%`}>
                <line y2={height} />
                <text y={height + 15}>{label}</text>
              </svg>
            ))}
            <svg x={`${xOf(chosen)}%`}>
              <rect x="-7" width="14" height={height} rx="7" />
            </svg>
            {lanes.map((lane, at) => (
              <Lane
                key={lane}
                y={(at + 0.5) * LANE_PX}
                xOf={xOf}
                moments={moments.filter((each) => lanesOf(each).includes(lane))}
              />
            ))}
          </svg>
        </div>
      </div>
      <div class="section row wrap">
        <button class="button" aria-label="Earlier point" onClick={() => step(-1)}>
          <ChevronLeft />
        </button>
        <button class="button" aria-label="Later point" onClick={() => step(1)}>
          <ChevronRight />
        </button>
        <b class="chosen">{nameOf(chosen)}</b>
        <div class="row wrap">
          <Restorers vm={vm} moment={chosen} />
        </div>
      </div>
    </>
  )
}

function Lane({
  moments,
  xOf,
  y,
}: {
  y: number
  moments: readonly Moment[]
  xOf: (moment: Moment) => number
}) {
  // Thousands of points share a few hundred marks.
  const ticks = new Set(moments.map((each) => Math.round(3 * xOf(each)) / 3))
  return (
    <svg y={y}>
      <line x2="100%" />
      {[...ticks].map((x) => (
        <line key={x} class="tick" x1={`${x}%`} x2={`${x}%`} y1="-5" y2="5" />
      ))}
      {moments
        .filter(({ snapshot }) => snapshot !== '')
        .map((each) => (
          <svg key={each.id} x={`${xOf(each)}%`}>
            <path d="M0-7l7 7-7 7-7-7z">
              <title>{each.snapshot}</title>
            </path>
          </svg>
        ))}
    </svg>
  )
}

/** A point is read from the mesh if a host has it, and otherwise from a backup repository. */
function Restorers({ moment, vm }: { vm: Vm; moment: Moment }) {
  const place = moment.holders.length === 0 ? moment.places[0] : undefined
  const values = { vm: place === undefined ? placeOf(vm) : vm.id, point: moment.id }
  const restore = {
    command: place === undefined ? 'vm restore' : 'backup restore',
    subject: `${vm.name} of ${nameOf(moment)}`,
  } as const
  const files = { ...values, from: place, action: 'ls', 'guest-path': '/' }
  const copy = `${vm.name}-restored`
  return (
    <>
      <ActionButton
        label="List files"
        subject={restore.subject}
        command="vm files"
        values={files}
        fields="guest-path"
        keepsOutput
        about="Lists a folder as it was at this point."
      />
      <ActionButton
        label="Download a file"
        subject={restore.subject}
        command="vm files"
        values={{ ...values, from: place, action: 'get' }}
        fields="guest-path"
        keepsOutput
        about="Type the file's path in the guest, such as /etc/hosts. A folder arrives as a tar archive."
      />
      <ActionButton
        {...restore}
        label="Restore as a new VM"
        about="A copy starts from this point, and the VM itself stays as it is."
        values={{ ...values, place, as: copy }}
        fields="as"
        // The copy always gets a name, because the command would otherwise restore the VM itself.
        complete={(typed) => ({ ...typed, as: String(typed['as'] ?? '').trim() || copy })}
      />
      <ActionButton {...restore} label="Restore" values={{ ...values, place }} isDangerous />
    </>
  )
}
