/** The bar at the foot of every page. It shows the newest command, and opens into the list of all recent commands. */
import { ChevronDown, ChevronUp, Terminal } from 'lucide-preact'
import { useState } from 'preact/hooks'
import { shellLine } from '../../../../protocols/wording/shell-quoting.ts'
import { tasks } from '../state/runs.ts'
import { Progress, ShellLines } from './command.tsx'
import { Sign } from './layout.tsx'

export function TaskBar() {
  const [isOpen, setOpen] = useState(false)
  const states = tasks.value.map(({ state }) => state.value)
  const shown = states.find(({ question }) => question !== '') ?? states[0]
  const running = states.filter(({ exit }) => exit === null).length
  const lines = shown?.text.trim().split('\n') ?? []
  return (
    <footer>
      <button class="row" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <Terminal />
        <b>Commands</b>
        <code class="clipped wide">{shown && shellLine('godwit', ...(shown.lines[0] ?? []))}</code>
        {shown && shown.exit !== null && <Sign tone={shown.exit === 0 ? 'good' : 'bad'} />}
        {shown?.question ? (
          <b class="warn grow">waits for your answer</b>
        ) : (
          <span class="clipped grow soft">{lines.findLast((line) => !line.startsWith(' '))}</span>
        )}
        {running > 0 && <small>{running} running</small>}
        {isOpen ? <ChevronDown /> : <ChevronUp />}
      </button>
      {isOpen && (
        <ul aria-label="Recent commands">
          {tasks.value.map((run) => (
            <li key={run} class="section stack">
              <ShellLines lines={run.state.value.lines.map((words) => ['godwit', ...words])} />
              <Progress run={run} />
            </li>
          ))}
          {states.length === 0 && (
            <li class="section soft">
              Each action runs a godwit command, which is listed here with its output.
            </li>
          )}
        </ul>
      )}
    </footer>
  )
}
