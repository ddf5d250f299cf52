/** The dialog of an offered command: its fields, its command line, the result of its dry run, and then its output. */
import type { ComponentChildren } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { changedValues, namesIn, textsOf, type Values, wordsOf } from '../../model/orders.ts'
import { readCheck, readFailure } from '../../model/refusals.ts'
import { setup } from '../state/mesh.ts'
import { type Run, startTask, useDryRun } from '../state/runs.ts'
import { type Offer, opened } from './actions.tsx'
import { OrderLines, Output, Progress } from './command.tsx'
import { Fields, Refused } from './fields.tsx'
import { Remark } from './layout.tsx'

export function Modal(props: {
  label: string
  kind?: string
  onClose: () => void
  children: ComponentChildren
}) {
  const dialog = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const element = dialog.current
    element?.showModal()
    // Closing returns the focus to where it was, and removing the element does not.
    return () => element?.close()
  }, [])
  return (
    <dialog ref={dialog} class={props.kind} aria-label={props.label} onCancel={props.onClose}>
      {props.children}
    </dialog>
  )
}

/** Shows the notes and warnings of a dry run. */
export const Notes = ({ notes }: { notes: readonly string[] }) => (
  <>
    {notes.map((note) => (
      <Remark key={note} tone={note.startsWith('warning: ') ? 'warn' : 'sea'}>
        {note.replace(/^warning: /, '')}
      </Remark>
    ))}
  </>
)

export function ActionDialog({ offer }: { offer: Offer }) {
  const { command, current = {}, fields = '', hasPreview = false, label, subject } = offer
  const form = setup().forms[command]
  const first = { ...current, ...offer.values }
  const [values, setValues] = useState<Values>(first)
  const [run, setRun] = useState<Run>()
  const [input, setInput] = useState('')
  const changed = changedValues(values, current)
  const order = { command, values: offer.complete?.(changed) ?? changed, basis: offer.basis }
  const shown = Object.fromEntries(namesIn(fields).map((name) => [name, changed[name]]))
  const isEdited = Object.keys(changedValues(values, first)).length > 0
  const isComplete = form.fields.every(
    ({ isRequired, name }) => !isRequired || textsOf(order.values[name]).length > 0,
  )
  const isChecked =
    form.hasDryRun && !offer.input && run === undefined && isComplete && (isEdited || hasPreview)
  const dry = useDryRun(isChecked && order, hasPreview ? 'preview' : 'check')
  const checked = dry && (hasPreview ? undefined : readCheck(dry, shown))
  const exit = run?.state.value.exit
  // An empty field makes no flag, so the command would succeed and leave that setting as it is.
  const emptied = Object.keys(current).find(
    (name) => typeof changed[name] === 'string' && textsOf(changed[name]).length === 0,
  )
  const needsValue =
    emptied === undefined ? undefined : { field: emptied, message: 'This setting needs a value.', next: '' }
  const refusal = needsValue ?? (run ? readFailure(run.state.value, shown) : checked?.refusal)
  const close = (): void => {
    if (run?.state.value.question) run.socket.send('no')
    opened.value = undefined
  }

  const submit = async (): Promise<void> => {
    const started = startTask([order], offer.input ? new File([input], '') : undefined)
    setRun(started)
    const end = await started.ended
    if (end.exit !== 0 || opened.value !== offer) return
    offer.onDone?.()
    if (form.changes && !offer.keepsOutput && !end.text.includes('warning: ')) close()
  }
  // A command that only reads needs no confirmation.
  useEffect(() => void (form.changes || submit()), [])
  const edit = (next: Values): void => {
    setValues(next)
    setRun(undefined)
  }
  const title = subject === undefined ? label : `${label}: ${subject}`
  const setsNothing =
    command === 'vm set' && !wordsOf(setup().forms, order).some((word) => /^--(?!now$)/.test(word))
  const canSubmit = exit !== null && exit !== 0
  return (
    <Modal label={title} onClose={close}>
      <form
        class="stack"
        method="dialog"
        onSubmit={(event) => {
          event.preventDefault()
          if (canSubmit) void submit()
        }}
      >
        <div>
          <h2 class="big">{title}</h2>
          <div class="soft stack">{offer.about ?? `${form.summary}.`}</div>
        </div>
        {offer.input && (
          <label class="field">
            {offer.input}
            <textarea
              class="input"
              name="input"
              rows={12}
              required
              spellcheck={false}
              disabled={exit === null}
              value={input}
              onInput={({ currentTarget }) => {
                setInput(currentTarget.value)
                setRun(undefined)
              }}
            />
          </label>
        )}
        {fields !== '' && (
          <fieldset class="stack" disabled={exit === null}>
            {offer.picks && <offer.picks command={command} values={values} onChange={edit} />}
            <Fields command={command} names={fields} values={values} onChange={edit} refusal={refusal} />
          </fieldset>
        )}
        <OrderLines orders={[order]} />
        {hasPreview && isChecked && (
          <Output label="What would happen" text={dry?.text ?? 'Checking what would happen…'} />
        )}
        {checked && <Notes notes={checked.notes} />}
        {checked?.refusal && checked.refusal.field === undefined && <Refused refusal={checked.refusal} />}
        {run && refusal?.field === undefined && <Progress run={run} />}
        <div class="row">
          <button
            type="button"
            class="button end"
            autofocus={fields === '' && offer.isDangerous}
            onClick={close}
          >
            {run ? 'Close' : 'Cancel'}
          </button>
          {canSubmit && (
            <button
              class={offer.isDangerous ? 'button danger' : 'button main'}
              autofocus={fields === ''}
              disabled={setsNothing || (offer.current && (!isEdited || emptied !== undefined))}
            >
              {offer.current ? 'Apply' : label}
            </button>
          )}
        </div>
      </form>
    </Modal>
  )
}
