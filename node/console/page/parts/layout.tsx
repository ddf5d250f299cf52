/** The frames that all pages use: the heading, cards, lists of facts, and notices. */
import { signal } from '@preact/signals'
import { Check, CircleX, Info, Menu, TriangleAlert } from 'lucide-preact'
import { type ComponentChildren, Fragment } from 'preact'
import { useEffect } from 'preact/hooks'
import { percent, span } from '../../../base/phrases.ts'
import { nowMs } from '../state/mesh.ts'
import type { Reading } from '../state/reads.ts'
import { NEARLY_FULL, type Tone } from '../state/tones.ts'

type Content = ComponentChildren

/** Whether the navigation covers the page. Only a narrow screen hides it otherwise. */
export const isRailOpen = signal(false)

export const capitalised = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1)
export const ageOf = (date: string): string => span(nowMs() - Date.parse(date))
export const MIB = 1024 ** 2

export function Heading(props: { title: string; above?: Content; beside?: Content; children?: Content }) {
  useEffect(() => void (document.title = `${props.title} · Godwit`), [props.title])
  return (
    <header class="heading row wrap">
      <button
        class="button narrow"
        aria-label="Menu"
        aria-expanded={isRailOpen.value}
        onClick={() => (isRailOpen.value = true)}
      >
        <Menu />
      </button>
      <div class="grow">
        <small>{props.above}</small>
        <div class="title row wrap">
          <h1>{props.title}</h1>
          {props.beside}
        </div>
      </div>
      <div class="actions row wrap">{props.children}</div>
    </header>
  )
}

export const Card = (props: { title: string; aside?: Content; children: Content }) => (
  <section class="card" aria-label={props.title}>
    <div class="head row wrap">
      <h2>{props.title}</h2>
      <div class="aside end row wrap">{props.aside}</div>
    </div>
    {props.children}
  </section>
)

/** Shows terms with their values. A term without a value is left out. */
export const Facts = ({ rows }: { rows: readonly (readonly [string, Content])[] }) => (
  <dl class="pad">
    {rows
      .filter(([, value]) => value)
      .map(([term, value], at) => (
        <Fragment key={at}>
          <dt>{term}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
  </dl>
)

export const Figure = (props: { label: Content; value: Content; children?: Content }) => (
  <div>
    <small>{props.label}</small>
    <p class="big">{props.value}</p>
    <small>{props.children}</small>
  </div>
)

const SIGNS = {
  bad: [CircleX, 'Fault'],
  warn: [TriangleAlert, 'Warning'],
  good: [Check, 'Good'],
  sea: [Info, 'Note'],
  soft: [Info, 'Note'],
} as const

export function Sign({ tone }: { tone: Tone }) {
  const [Icon, label] = SIGNS[tone]
  return <Icon class={tone} role="img" aria-label={label} />
}

export const Dot = ({ tone }: { tone: Tone }) => <i class={`dot ${tone}`} />

export const Remark = ({ children, tone }: { tone: Tone; children: Content }) => (
  <p class="remark">
    <Sign tone={tone} />
    <span>{children}</span>
  </p>
)

export const Notice = (props: { tone: Tone; children: Content; action?: Content }) => (
  <div class={`notice row wrap on-${props.tone}`}>
    <Remark tone={props.tone}>{props.children}</Remark>
    {props.action}
  </div>
)

export const Bar = ({ share, tone = 'sea' }: { share: number; tone?: Tone }) => (
  <span class={`bar ${tone}`}>
    <i style={{ width: `${100 * Math.max(0, Math.min(1, share))}%` }} />
  </span>
)

export function Meter({ share }: { share: number | null }) {
  if (share === null) return <span class="soft">unknown</span>
  const isFull = share >= NEARLY_FULL
  return (
    <span class={isFull ? 'meter warn' : 'meter'}>
      <Bar share={share} tone={isFull ? 'warn' : 'soft'} />
      {percent(share)}
    </span>
  )
}

/** Shows what was read. If reading fails, it says why, and how old the last value is. */
export function Loaded<T>({ children, reading }: { reading: Reading<T>; children: (value: T) => Content }) {
  const { error, readAtMs, value } = reading
  return (
    <>
      {error !== undefined && (
        <Notice tone="warn">
          {readAtMs === undefined
            ? 'This cannot be read now'
            : `This was read ${span(Date.now() - readAtMs)} ago`}
          : {error}
        </Notice>
      )}
      {value === undefined
        ? error === undefined && <p class="pad soft loading">Loading…</p>
        : children(value)}
    </>
  )
}

export const Unanswered = ({ names }: { names: readonly string[] }) =>
  names.length > 0 ? (
    <small class="pad">
      <Sign tone="warn" /> This may be incomplete, because {names.slice(0, 3).join(', ')}{' '}
      {names.length > 3 && `and ${names.length - 3} more `}did not answer.
    </small>
  ) : null

export const Missing = ({ what }: { what: string }) => (
  <>
    <Heading title={`This ${what} is not listed`} />
    <p>
      It was deleted, or this peer has not heard of it yet. <a href="#/">Go to the overview.</a>
    </p>
  </>
)
