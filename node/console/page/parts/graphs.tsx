/** Draws the load history of a VM or a host with uPlot. */
import { signal } from '@preact/signals'
import { useEffect, useRef, useState } from 'preact/hooks'
import UPlot from 'uplot'
import { clock, day, percent, rate, size } from '../../../base/phrases.ts'
import type { Measure } from '../../../rpc/history-tiers.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { meshWideMs } from '../state/mesh.ts'
import { useRead } from '../state/reads.ts'
import { Segments } from './choices.tsx'
import { Card, Loaded, Unanswered } from './layout.tsx'

/** The periods that can be chosen, by their hours. */
const PERIODS = { '1': '1 h', '24': '24 h', '168': '7 d', '720': '30 d' }
const VALUES = 120
const VALUES_MIN = 20
const HEIGHT_PX = 104
const COLOURS = ['--sea', '--warn']

type Chart = {
  readonly title: string
  /** The label of each line. */
  readonly lines: Partial<Record<Measure, string>>
  readonly format: (value: number) => string
  /** The axis reaches at least this value, so that noise does not look like load. */
  readonly top: number
}

const CHARTS: readonly Chart[] = [
  { title: 'CPU', lines: { cpu: '' }, format: (value) => percent(value / 100), top: 100 },
  { title: 'Memory', lines: { memory: '' }, format: (value) => percent(value / 100), top: 100 },
  {
    title: 'Disk',
    lines: { diskWritten: 'written', diskRead: 'read' },
    format: (value) => `${size(value)}/s`,
    top: 100 * 1024,
  },
  {
    title: 'Network',
    lines: { received: 'in', sent: 'out' },
    format: (value) => rate(8 * value),
    top: 12_500,
  },
]

const period = signal<keyof typeof PERIODS>('1')
const darkness = matchMedia('(prefers-color-scheme: dark)')
const isDark = signal(darkness.matches)
darkness.addEventListener('change', ({ matches }) => (isDark.value = matches))

/**
 * @param id The id of the VM or the host.
 * @param trafficNote Says which traffic the graph of the network lacks, and why.
 */
export function LoadCard({ id, trafficNote }: { id: string; trafficNote?: string | undefined }) {
  const hours = Number(period.value)
  const reading = useRead('history', { name: id, hours, stepSeconds: (hours * 3_600) / VALUES }, meshWideMs())
  return (
    <Card
      title="Load"
      aside={
        <Segments
          label="Period"
          options={PERIODS}
          value={period.value}
          onChange={(value) => (period.value = value)}
        />
      }
    >
      <Loaded reading={reading}>
        {(history) => (
          <>
            <Unanswered names={history.missing} />
            <div class="pad plots">
              {CHARTS.map((chart) => (
                <Plot
                  key={chart.title}
                  chart={chart}
                  history={history}
                  id={id}
                  note={'received' in chart.lines ? trafficNote : undefined}
                />
              ))}
            </div>
          </>
        )}
      </Loaded>
    </Card>
  )
}

function Plot(props: { chart: Chart; history: Answer<'history'>; id: string; note: string | undefined }) {
  const { chart, history, id, note } = props
  const box = useRef<HTMLDivElement>(null)
  const [pointed, setPointed] = useState<number | null>(null)
  const measured = history.vms[id] ?? history.hosts[id] ?? {}
  // The graphs of a new VM begin with its first value, and are not squeezed into a corner.
  const { cpu = [] } = measured
  const count = Math.max(VALUES_MIN, cpu.length - cpu.findIndex((value) => value !== null))
  const lines = Object.keys(chart.lines).map((measure) => measured[measure as Measure]?.slice(-count) ?? [])
  const [first = []] = lines
  const times = first.map(
    (_, at) => Date.parse(history.endsAt) - (first.length - 1 - at) * history.stepSeconds * 1_000,
  )
  const top = Math.max(chart.top, ...lines.flat().map(Number))
  const newest = first.findLastIndex((value) => value !== null)
  const shown = pointed ?? newest
  useEffect(() => {
    const element = box.current
    if (element === null) return undefined
    const options = optionsFor(element, lines.length, top)
    const plot = new UPlot(
      { ...options, hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? null)] } },
      [times, ...lines],
      element,
    )
    const resizing = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height: HEIGHT_PX }))
    resizing.observe(element)
    return () => {
      resizing.disconnect()
      plot.destroy()
    }
  }, [history, isDark.value])
  // A value that is not among the newest is shown with its time.
  const time = shown < first.length - 2 ? times[shown] : undefined
  return (
    <figure>
      <figcaption class="row wrap">
        <span class="soft">{chart.title}</span>
        {Object.values(chart.lines).map((label, at) => {
          const value = lines[at]?.[shown]
          return (
            typeof value === 'number' && (
              <span key={label}>
                <b>{chart.format(value)}</b> <small style={{ color: `var(${COLOURS[at]})` }}>{label}</small>
              </span>
            )
          )
        })}
      </figcaption>
      {newest < 0 ? (
        <p class="blank soft">{note ?? 'No values are known.'}</p>
      ) : (
        <div class="plot">
          <small>{time === undefined ? chart.format(top) : `${day(time)}, ${clock(time)}`}</small>
          <div ref={box} />
        </div>
      )}
      {newest >= 0 && note && <small>{note}</small>}
    </figure>
  )
}

function optionsFor(element: HTMLElement, lines: number, top: number): UPlot.Options {
  // A canvas understands no CSS variables, so the browser works out each colour.
  const colour = (name: string): string => {
    element.style.color = `var(${name})`
    return getComputedStyle(element).color
  }
  const labelOf = (ms: number): string =>
    Number(period.value) > 24 ? day(ms).replace(/^\S+ /, '') : clock(ms)
  const hidden = { show: false }
  return {
    width: element.clientWidth,
    height: HEIGHT_PX,
    ms: 1,
    padding: [4, 14, 0, 14],
    legend: hidden,
    cursor: { y: false, drag: { x: false } },
    scales: { y: { range: [0, top] } },
    axes: [
      {
        size: 20,
        gap: 4,
        space: 60,
        font: '11px Inter, system-ui',
        stroke: colour('--soft'),
        grid: hidden,
        ticks: hidden,
        values: (_, ticks) => ticks.map(labelOf),
      },
      {
        size: 0,
        splits: [0, top],
        values: ['', ''],
        ticks: hidden,
        grid: { stroke: colour('--line'), width: 1 },
      },
    ],
    series: [
      {},
      ...COLOURS.slice(0, lines).map((name, at) => ({
        stroke: colour(name),
        width: 1.4,
        points: hidden,
        ...(at === 0 && { fill: colour('--tint') }),
      })),
    ],
  }
}
