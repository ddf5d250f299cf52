/** Controls that choose between a few options. */
import type { ComponentChildren } from 'preact'

/** A row of buttons, of which one is pressed. `options` has the label of each value. */
export const Segments = <T extends string>(props: {
  label: string
  options: Readonly<Record<T, string>>
  value: T
  onChange: (value: T) => void
}) => (
  <div class="segments" role="group" aria-label={props.label}>
    {(Object.keys(props.options) as T[]).map((value) => (
      <button
        key={value}
        type="button"
        aria-pressed={value === props.value}
        onClick={() => props.onChange(value)}
      >
        {props.options[value]}
      </button>
    ))}
  </div>
)

/** A tile with a title and an explanation. It is a radio button if it has a `group`, and otherwise a checkbox. */
export const Pick = (props: {
  group?: string
  title: string
  children: ComponentChildren
  isChosen: boolean
  isDisabled?: boolean
  onChange: () => void
}) => {
  const state = { checked: props.isChosen, disabled: props.isDisabled, onChange: props.onChange }
  return (
    <label class="pick">
      {props.group === undefined ? (
        <input type="checkbox" {...state} />
      ) : (
        <input type="radio" name={props.group} {...state} />
      )}
      <b>{props.title}</b>
      <small>{props.children}</small>
    </label>
  )
}

export const Filter = (props: { label: string; value: string; onChange: (text: string) => void }) => (
  <input
    type="search"
    class="input filter"
    aria-label={props.label}
    placeholder={props.label}
    value={props.value}
    onInput={({ currentTarget }) => props.onChange(currentTarget.value)}
  />
)

/** Returns whether the text contains every word of the query, in any letter case. */
export const matches = (text: string, query: string): boolean =>
  query
    .toLowerCase()
    .split(/\s+/)
    .every((word) => text.toLowerCase().includes(word))
