/** Buttons and menus that offer commands. An operator sees only those that the operator's role allows. */
import { signal } from '@preact/signals'
import { ChevronDown, type LucideIcon } from 'lucide-preact'
import type { ComponentChildren, FunctionComponent } from 'preact'
import { useRef, useState } from 'preact/hooks'
import type { Order, Values } from '../../model/orders.ts'
import { mayRun } from '../state/mesh.ts'
import type { FormProps } from './fields.tsx'

/** A command that the page offers. Its `values` are those of the subject, and the first values of the fields. */
export type Offer = Order & {
  readonly label: string
  /** What the command concerns, for the title of its dialog. */
  readonly subject?: string
  /** Replaces the command's summary in the dialog. */
  readonly about?: ComponentChildren
  /** The fields of the dialog, as `Fields` takes them. */
  readonly fields?: string
  /** The label of a text that the operator pastes, and that the command reads as its standard input. */
  readonly input?: string
  /** Tiles above the fields, which fill in the usual values. */
  readonly picks?: FunctionComponent<FormProps>
  /** The settings that are in force. The fields begin with them, and only changes go into the command. */
  readonly current?: Values
  /** Completes the values of the fields. */
  readonly complete?: (values: Values) => Values
  readonly isDangerous?: boolean
  /** Shows the output of a dry run, and not only its refusal. */
  readonly hasPreview?: boolean
  /** Leaves the dialog open after success, because the operator needs the output. */
  readonly keepsOutput?: boolean
  readonly onDone?: () => void
}

/** The offer whose dialog is open. */
export const opened = signal<Offer>()

export function ActionButton({
  icon: Icon,
  isMain,
  ...offer
}: Offer & { icon?: LucideIcon; isMain?: boolean }) {
  if (!mayRun(offer.command)) return null
  const label = offer.subject && `${offer.label}: ${offer.subject}`
  return (
    <button
      type="button"
      class={isMain ? 'button main' : 'button'}
      aria-label={label}
      onClick={() => (opened.value = offer)}
    >
      {Icon && <Icon />}
      {offer.label}
    </button>
  )
}

export const allowed = (offers: readonly (Offer | false)[]): Offer[] =>
  offers.filter((offer) => offer !== false).filter(({ command }) => mayRun(command))

export function ActionMenu(props: { label: string; icon?: LucideIcon; offers: readonly (Offer | false)[] }) {
  const [isOpen, setOpen] = useState(false)
  const button = useRef<HTMLButtonElement>(null)
  const offers = allowed(props.offers)
  if (offers.length === 0) return null
  // The menu's button gets the focus first, because a dialog returns the focus to the element that had it.
  const close = (chosen?: Offer): void => {
    button.current?.focus()
    setOpen(false)
    opened.value = chosen
  }
  return (
    <div
      class="menu"
      onKeyDown={({ key }) => key === 'Escape' && close()}
      onFocusOut={({ currentTarget, relatedTarget }) =>
        currentTarget.contains(relatedTarget as Node) || setOpen(false)
      }
    >
      <button
        ref={button}
        class="button"
        tabIndex={0}
        aria-expanded={isOpen}
        onClick={() => setOpen(!isOpen)}
      >
        {props.icon && <props.icon />}
        {props.label}
        <ChevronDown />
      </button>
      {isOpen && (
        <div>
          {offers.map((offer) => (
            <button
              key={offer.label}
              tabIndex={0}
              class={offer.isDangerous ? 'bad' : ''}
              onClick={() => close(offer)}
            >
              {offer.label}
            </button>
          ))}
        </div>
      )}
    </div>
  )
}
