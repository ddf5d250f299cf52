/** The pictures of a report, as SVG. Their numbers stand in the tables beside them and in the CSV files. */
import { html, type Markup } from '../../node/endpoints/status/page/markup.ts'
import { type Measure, medianOf } from '../study/result.ts'
import { type Curve, type Group, thinned } from './curves.ts'
import { figure, largest, type Scale, scaleOf, ticksOf, withUnit } from './figures.ts'

const px = (value: number): string => value.toFixed(1).replace(/\.0$/, '')

const STRIP = { width: 250, height: 34, side: 8, room: 24, y: 10, missing: 36 }
/** The most dots that are drawn at the same position, so that many runs look darker than one run. */
const DOTS_MAX = 3

/** The axis that the plots of one measure share, so that two simulations can be compared by eye. */
type Frame = { readonly scale: Scale; readonly ticks: readonly number[]; readonly right: number }

export function frameOf(measures: readonly Measure[]): Frame {
  const values = measures.flatMap((measure) => measure.values)
  const scale = scaleOf(measures[0]?.unit ?? '', values)
  const missing = values.includes(null) ? STRIP.missing : 0
  return { scale, ticks: ticksOf(largest(values), 4, scale), right: STRIP.width - STRIP.room - missing }
}

/**
 * Draws a strip plot on an axis from 0. It has a dot for each run, a line at the median, and a cross for runs in which
 * the measured event did not happen.
 */
export function strip(measure: Measure, { right, scale, ticks }: Frame = frameOf([measure])): Markup {
  const { height, side, width, y } = STRIP
  const known = measure.values.filter((value) => value !== null)
  const missing = measure.values.length - known.length
  const most = ticks.at(-1) ?? 1
  const x = (value: number): string => px(side + (Math.max(0, value) / most) * (right - side))
  const dots = [...Map.groupBy(known, x)].flatMap(([at, same]) => same.slice(0, DOTS_MAX).map(() => at))
  const median = medianOf(measure)
  const axis = html`<path d="M${side} ${y}H${right}${ticks.map((tick) => `M${x(tick)} ${y}v8`)}" />
    <text x="${side}" y="${height - 3}" text-anchor="middle">0</text>
    <text x="${right}" y="${height - 3}" text-anchor="middle">${withUnit(most, scale)}</text>`
  const cross = html`<path class="missing" d="M${right + 20} ${y - 4}l8 8m0-8l-8 8" />
    <text x="${right + 32}" y="${y + 4}">${missing}</text>`
  return html`<svg
    class="strip"
    viewBox="0 0 ${width} ${height}"
    width="${width}"
    height="${height}"
    aria-hidden="true"
  >
    ${known.length > 0 && axis}${dots.map((at) => html`<circle cx="${at}" cy="${y}" r="4" />`)}${
      median !== null && html`<path class="median" d="M${x(median)} ${y - 8}v16" />`
    }${missing > 0 && cross}
  </svg>`
}

/**
 * The number of series that get their own colour. More colours would be a tangle, so further series are grey and have
 * their own small plots in the table.
 */
export const LINES = 4
const POINTS = 400
/**
 * The most points of a minor series' grey line in a chart, and of the small plot that each series has in the report's
 * table.
 */
const POINTS_SMALL = 120

const CHART = { width: 1_000, height: 260, top: 6, labels: 17 }

/**
 * The label of an event above a plot. A `close` label is hidden in a narrow plot, where the previous label would cover
 * it.
 */
export type Mark = { readonly atS: number; readonly label: string; readonly close: boolean }

/**
 * Draws the series of a group over time. Lines stretch with the page and text must not, so the axes and names are
 * separate SVG elements.
 */
export function chart(group: Group, marks: readonly Mark[]): Markup {
  const { height, top, width } = CHART
  const lengthS = Math.max(group.lengthS, 1e-9)
  const scale = scaleOf(group.unit, [group.peak])
  const values = ticksOf(group.peak, 4, scale)
  const most = values.at(-1) ?? 1
  const y = (value: number): number => height - 1 - (value / most) * (height - top - 1)
  const area = { width, lengthS, y }
  const shown = group.curves.slice(0, LINES)
  const grid = values.map((value) => `M0 ${px(y(value))}H${width}`)
  const moments = marks.map(({ atS }) => `M${px((atS / lengthS) * width)} 0V${height}`)
  return html`<div
    class="chart"
    role="img"
    aria-label="${group.title} over time. The table below has the numbers."
  >
    <span class="unit">${scale.unit}</span>
    <svg class="marks" height="18">
      ${marks.map(
        ({ atS, close, label }) =>
          html`<text class="${close && 'roomy'}" x="${share(atS / lengthS)}" y="13" text-anchor="middle"
            >${label}</text
          >`,
      )}
    </svg>
    <svg class="scale" height="${height}">
      ${values.map((value) => html`<text x="100%" y="${px(y(value) + 4)}" text-anchor="end">${figure(value, scale)}</text>`)}
    </svg>
    <svg class="lines" height="${height}" viewBox="0 0 ${width} ${height}" preserveAspectRatio="none">
      <path class="grid" d="${grid}" />
      <path class="moment" d="${moments}" />
      ${group.curves.slice(LINES).map((curve) => html`<path class="other" d="${lineOf(curve, POINTS_SMALL, area)}" />`)}
      ${shown.map((curve, at) => html`<path class="line c${at + 1}" d="${lineOf(curve, POINTS, area)}" />`).toReversed()}
    </svg>
    <svg class="names" height="${height}">${names(shown, y)}</svg>
    <svg class="times" height="20">${timesOf(lengthS)}</svg>
  </div>`
}

const share = (part: number): string => `${px(100 * part)}%`

/** Returns the labels of the time axis. Every second label is hidden in a narrow plot. */
function timesOf(lengthS: number): Markup[] {
  const scale = scaleOf('s', [lengthS])
  const ticks = ticksOf(lengthS, 6, scale).filter((tick) => tick <= lengthS * 1.001)
  return ticks.map((tick, at) => {
    const anchor = at === 0 ? 'start' : tick > lengthS * 0.97 ? 'end' : 'middle'
    const isLast = at === ticks.length - 1
    return html`<text
      class="${(ticks.length - 1 - at) % 2 === 1 && 'roomy'}"
      x="${share(tick / lengthS)}"
      y="15"
      text-anchor="${anchor}"
      >${isLast ? withUnit(tick, scale) : figure(tick, scale)}</text
    >`
  })
}

type Area = { readonly width: number; readonly lengthS: number; readonly y: (value: number) => number }

/** Returns the SVG path of a series, with a gap where values are unknown. */
function lineOf(curve: Curve, pointsMax: number, { lengthS, width, y }: Area): string {
  const { stepS, values } = thinned(curve, pointsMax)
  const at = (index: number): string => px((((index + 0.5) * stepS) / lengthS) * width)
  let isDrawing = false
  return values
    .map((value, index) => {
      const begin = isDrawing ? 'L' : 'M'
      isDrawing = value !== null
      // Each segment begins with a tiny stroke, because a segment of one point would have no length and be invisible.
      return value === null ? '' : `${begin}${at(index)} ${px(y(value))}${begin === 'M' ? 'h.1' : ''}`
    })
    .join('')
}

const NAME_MAX = 16
/** Truncates a long name without splitting a surrogate pair. */
const shorten = (name: string): string =>
  name.length > NAME_MAX
    ? `${name
        .slice(0, NAME_MAX - 1)
        .toWellFormed()
        .replace('\ufffd', '')}…`
    : name

/** Draws the names of the series beside the ends of their lines, as near as possible without overlapping each other. */
function names(curves: readonly Curve[], y: (value: number) => number): Markup[] {
  const { height, labels, top } = CHART
  const ends = curves
    .map((curve, at) => ({ curve, at, y: y(curve.values.findLast((value) => value !== null) ?? 0) }))
    .toSorted((a, b) => a.y - b.y || a.at - b.at)
  const places: number[] = []
  for (const [nth, end] of ends.entries())
    places.push(Math.max(end.y, top + 6, (places[nth - 1] ?? -labels) + labels))
  for (let nth = places.length - 1; nth >= 0; nth--)
    places[nth] = Math.min(places[nth] ?? 0, (places[nth + 1] ?? height + labels - 4) - labels)
  return ends.map(({ at, curve, y: from }, nth) => {
    const to = places[nth] ?? from
    return html`<path class="line c${at + 1}" d="M0 ${px(from)}L12 ${px(to)}H20" /><text
        x="24"
        y="${px(to + 4)}"
        ><title>${curve.name}</title>${shorten(curve.name)}</text
      >`
  })
}

/** Draws a small plot of one series, on the same axes as all other series of its group. */
export function small(curve: Curve, { lengthS, peak }: Group): Markup {
  const width = POINTS_SMALL
  const height = 22
  const y = (value: number): number => height - (value / Math.max(peak, 1e-9)) * (height - 1)
  const line = lineOf(curve, POINTS_SMALL, { width, lengthS: Math.max(lengthS, 1e-9), y })
  // Each segment is closed for filling: down to the axis at its end, and back to where it began.
  const filled = line.replaceAll(/M([\d.]+) [^M]*/g, (part, from: string) => `${part}V${height}H${from}Z`)
  return html`<svg
    class="small"
    viewBox="0 0 ${width} ${height}"
    preserveAspectRatio="none"
    aria-hidden="true"
  >
    <path d="${filled}" />
  </svg>`
}
