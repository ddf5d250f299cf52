/** Shows command lines that can be pasted into a shell, and what a running command prints and asks. */
import { Check, Copy } from 'lucide-preact'
import { Fragment } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { shellLine } from '../../../../protocols/wording/shell-quoting.ts'
import { type Order, wordsOf } from '../../model/orders.ts'
import { setup } from '../state/mesh.ts'
import { LOST, type Run } from '../state/runs.ts'
import { Remark } from './layout.tsx'

const COPIED_MS = 2_000

export function CopyButton({ label, text }: { label: string; text: string }) {
  const [isCopied, setCopied] = useState(false)
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text)
    setCopied(true)
    setTimeout(() => setCopied(false), COPIED_MS)
  }
  return (
    <button
      type="button"
      class="copy"
      aria-label={isCopied ? 'Copied' : label}
      title={label}
      onClick={() => void copy()}
    >
      {isCopied ? <Check /> : <Copy />}
    </button>
  )
}

const isFlag = (word = ''): boolean => /^-./.test(word)

export const ShellLines = ({ lines }: { lines: readonly (readonly string[])[] }) => (
  <div class="command">
    {lines.map((words, line) => (
      <code key={line}>
        {words.map((word, at) => {
          if (isFlag(words[at - 1]) && !isFlag(word)) return null
          // A line does not break between a flag and its value.
          const value =
            isFlag(word) && !isFlag(words[at + 1]) ? shellLine(...words.slice(at + 1, at + 2)) : ''
          return (
            <Fragment key={at}>
              {at > 0 && ' '}
              <span>
                <span class={isFlag(word) ? 'sea' : ''}>{shellLine(word)}</span>
                {value && ` ${value}`}
              </span>
            </Fragment>
          )
        })}
      </code>
    ))}
    <CopyButton label="Copy the command" text={lines.map((words) => shellLine(...words)).join(' &&\n')} />
  </div>
)

export const OrderLines = ({ orders }: { orders: readonly Order[] }) => (
  <ShellLines lines={orders.map((order) => ['godwit', ...wordsOf(setup().forms, order)])} />
)

/** Matches a line with at least three columns. Such a line scrolls sideways, because a wrapped table is unreadable. */
const TABLE_ROW = /^( *(?:\S+(?: \S+)* {2,}){2}.*)$/m

/** Shows text as a terminal would, scrolled to its end. */
export function Output({ label = 'Output', text }: { label?: string; text: string }) {
  const box = useRef<HTMLPreElement>(null)
  useEffect(() => box.current?.scrollTo(0, box.current.scrollHeight), [text])
  // The first line keeps its indentation, because it may be the first row of a table.
  const shown = text.replace(/^\s*\n/, '').trimEnd()
  if (shown === '') return null
  return (
    <div class="output">
      <pre ref={box} role="group" aria-label={label} tabIndex={0}>
        {shown.split(TABLE_ROW).map((part, at) => (at % 2 === 0 ? part : <span key={at}>{part}</span>))}
      </pre>
      <CopyButton label="Copy the output" text={shown} />
    </div>
  )
}

export function Progress({ run: { socket, state } }: { run: Run }) {
  const { canCancel, exit, question, text } = state.value
  const no = useRef<HTMLButtonElement>(null)
  useEffect(() => no.current?.focus(), [question])
  return (
    <>
      <Output text={text} />
      <div class="outcome row wrap" role="status">
        {exit === 0 && <Remark tone="good">Done.</Remark>}
        {exit === LOST && <Remark tone="warn">The result is unknown.</Remark>}
        {exit !== null && exit > 0 && <Remark tone="bad">It ended with exit status {exit}.</Remark>}
        {question !== '' && (
          <>
            <Remark tone="warn">
              <b>{question}</b>
            </Remark>
            <button type="button" class="button danger" onClick={() => socket.send('yes')}>
              Yes
            </button>
            <button type="button" class="button" ref={no} onClick={() => socket.send('no')}>
              No
            </button>
          </>
        )}
        {exit === null && question === '' && (
          <>
            <span class="grow soft">Running…</span>
            {canCancel && (
              <button type="button" class="button" onClick={() => socket.send('cancel')}>
                Cancel the job
              </button>
            )}
          </>
        )}
      </div>
    </>
  )
}
