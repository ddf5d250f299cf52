/** Draws the fields of a command's form. Their hints, choices and defaults are those of `--help`. */
import { useId, useState } from 'preact/hooks'
import type { CommandName } from '../../model/actions.ts'
import { imagesFor } from '../../model/image-suggestions.ts'
import type { Field, Value, Values } from '../../model/orders.ts'
import type { Refusal } from '../../model/refusals.ts'
import { mayAsk, mesh, placeOf, setup } from '../state/mesh.ts'
import { SELDOM_MS, useRead } from '../state/reads.ts'
import { capitalised, Remark } from './layout.tsx'

/** The words of flags that a label writes in another way. */
const SPELLINGS: Readonly<Record<string, string>> = {
  as: 'name of the copy',
  'no-start': 'leave it off',
  cpus: 'CPUs',
  cdrom: 'Disc',
  backup: 'repository',
  bwlimit: 'Bandwidth limit',
  env: 'variables',
  forward: 'Forwarded ports',
  path: 'address',
}
const ACRONYMS = /\b(cpu|nic|os|rpo|ssh|tpm|vm)\b/g

export type FormProps = {
  command: CommandName
  values: Values
  onChange: (values: Values) => void
  refusal?: Refusal | undefined
}

/**
 * @param names The fields to show, separated by spaces. A list shows one line for each value. `nic:1` shows the list
 * `nic` as a single value.
 * @param isCompact Puts the fields into one row, with one line below it for the hint of the field that has the focus.
 */
export function Fields({
  names,
  isCompact = false,
  ...form
}: FormProps & { names: string; isCompact?: boolean }) {
  const id = useId()
  const [focused, setFocused] = useState<Field>()
  const fields = names.split(' ').flatMap((word): Field[] => {
    const [name, count] = word.split(':')
    const found = setup().forms[form.command].fields.filter((each) => each.name === name)
    return count ? found.map((field) => ({ ...field, kind: 'text' })) : found
  })
  const explained = fields.find(({ name }) => name === form.refusal?.field) ?? focused ?? fields[0]
  const hintOf = ({ hint, name }: Field, hintId: string) => (
    <div id={hintId} class="hint">
      {form.refusal?.field === name ? (
        <Refused refusal={form.refusal} />
      ) : (
        <small title={hint}>{hint.replaceAll('`', '')}</small>
      )}
    </div>
  )
  return (
    <div class={isCompact ? 'compact' : ''}>
      <div class="fields">
        {fields.map((field) => (
          <div key={field.name} class={`field ${field.kind}`} onFocusIn={() => setFocused(field)}>
            <Input {...form} field={field} hintId={isCompact ? id : id + field.name} />
            {!isCompact && hintOf(field, id + field.name)}
          </div>
        ))}
      </div>
      {isCompact && explained && hintOf(explained, id)}
    </div>
  )
}

export const Refused = ({ refusal: { message, next } }: { refusal: Refusal }) => (
  <div class="refusal" role="alert">
    <Remark tone="bad">
      {message} {next !== '' && <small>Try: {next}</small>}
    </Remark>
  </div>
)

function Input({
  command,
  field,
  hintId,
  onChange,
  refusal,
  values,
}: FormProps & { field: Field; hintId: string }) {
  const { choices, isRequired, kind, name, otherwise, states } = field
  const id = useId()
  const suggestions = useSuggestions(command, field)
  const value = values[name]
  const set = (next: Value): void => onChange({ ...values, [name]: next })
  const isWrong = refusal?.field === name
  const common = { id, name, 'aria-describedby': hintId, 'aria-invalid': isWrong }
  const typed = {
    ...common,
    class: 'input',
    required: isRequired,
    spellcheck: false,
    value: [value ?? ''].flat().join('\n'),
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) =>
      set(kind === 'list' ? currentTarget.value.split('\n') : currentTarget.value),
  }
  // The checkbox of a switch that has only the flag --no-NAME stands for that flag.
  const ticked = states?.[0] ?? true
  const options = field.suggests === 'repository' ? suggestions : choices
  const control = () => {
    if (kind === 'switch')
      return (
        <input
          {...common}
          type="checkbox"
          checked={value === ticked}
          onChange={({ currentTarget }) => set(currentTarget.checked === ticked)}
        />
      )
    if (kind === 'list') return <textarea {...typed} rows={2} placeholder="one on each line" />
    if (options === undefined)
      return (
        <input
          {...typed}
          type="text"
          autocomplete="off"
          autocapitalize="off"
          placeholder={otherwise}
          list={`${id}-list`}
        />
      )
    return (
      <select {...typed}>
        <option value="">{otherwise}</option>
        {options
          .filter((option) => option !== otherwise)
          .map((option) => (
            <option key={option}>{option}</option>
          ))}
      </select>
    )
  }
  return (
    <>
      <label for={id}>{labelOf(ticked ? name : `no-${name}`)}</label>
      {control()}
      <datalist id={`${id}-list`}>
        {suggestions.map((each) => (
          <option key={each} value={each} />
        ))}
      </datalist>
    </>
  )
}

const labelOf = (name: string): string =>
  capitalised(
    (SPELLINGS[name] ?? name).replaceAll('-', ' ').replaceAll(ACRONYMS, (word) => word.toUpperCase()),
  )

function useSuggestions(
  command: CommandName,
  { name: field, suggests: kind = '' }: Field,
): readonly string[] {
  const images = useRead('image.list', kind === 'image' && {}, SELDOM_MS).value
  const places = useRead(
    'backup.places',
    kind.endsWith('repository') && mayAsk('backup.places') && {},
    SELDOM_MS,
  ).value?.places
  const sites = ['site', 'target'].includes(kind) ? mesh().sites.map(({ name }) => name) : []
  const hosts = ['peer', 'target'].includes(kind) ? mesh().hosts.map(placeOf) : []
  return places ?? (images && imagesFor(command, field, images)) ?? [...sites, ...hosts]
}
