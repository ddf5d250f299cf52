/** The tabs with a guest's serial console and with its screen. */
import { Maximize } from 'lucide-preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { type Keyboard, KEYBOARDS, keystrokesOf } from '../../../model/keyboards.ts'
import type { Order } from '../../../model/orders.ts'
import { OrderLines } from '../../parts/command.tsx'
import { type Screen, showConsole, showScreen, typeOn } from '../../parts/viewers.ts'
import { placeOf, type Vm } from '../../state/mesh.ts'

export function ConsoleTab({ isHidden, isScreen, vm }: { vm: Vm; isScreen: boolean; isHidden: boolean }) {
  const glass = useRef<HTMLDivElement>(null)
  const fullScreen = useRef<HTMLButtonElement>(null)
  const latest = useRef(vm)
  latest.current = vm
  // Each new value opens a new connection.
  const [connection, connect] = useState({ take: false })
  const [closed, setClosed] = useState<object>()
  const [said, say] = useState('')
  const [screen, onScreen] = useState<Screen>()
  const [keyboard, chooseKeyboard] = useState<Keyboard>('US')
  // A text waits for the text before it, so that their keys do not mix.
  const typing = useRef(Promise.resolve())
  const orderOf = (): Order => ({
    command: 'vm console',
    values: { vm: placeOf(latest.current), vnc: isScreen, ...connection },
  })
  useEffect(() => {
    const ending = new AbortController()
    const isUp = (): boolean => ['running', 'paused', 'moving'].includes(latest.current.state)
    const show = isScreen ? showScreen : showConsole
    void show({ glass: glass.current as HTMLElement, orderOf, isUp, say, onScreen, signal: ending.signal })
      .catch(({ message }: Error) => say(message))
      .then(() => ending.signal.aborted || setClosed(connection))
    return () => ending.abort()
  }, [connection])
  // The guest gets the Tab key, so the keyboard needs another way out. Ctrl-] also leaves `godwit vm console`.
  const leave = (event: KeyboardEvent): void => {
    if (event.key !== ']' || !event.ctrlKey) return
    event.stopPropagation()
    fullScreen.current?.focus()
  }
  const type = (key: string, field: HTMLInputElement): void => {
    if (key !== 'Enter' || screen === undefined) return
    const text = field.value.normalize()
    const missing = Array.from(text).find((character) => keystrokesOf(character, keyboard).length === 0)
    if (missing !== undefined)
      return say(`Nothing was typed, because the ${keyboard} keyboard has no ${missing}.`)
    say('')
    typing.current = typing.current.then(() => typeOn(screen, text, keyboard))
    field.value = ''
  }
  return (
    <div class="viewer" hidden={isHidden}>
      <div class="glass" ref={glass} onKeyDownCapture={leave} />
      <div class="row wrap">
        <small class="grow" role="status">
          {said ||
            (closed === connection
              ? 'The console is closed.'
              : 'Ctrl-] takes the keyboard out of the guest.')}
        </small>
        {closed === connection && (
          <button class="button main" onClick={() => connect({ take: false })}>
            Connect again
          </button>
        )}
        {isScreen ? (
          <>
            <input
              class="input filter"
              type="text"
              aria-label="Text to type on the screen"
              placeholder="Text to type, then Enter"
              onKeyDown={({ currentTarget, key }) => type(key, currentTarget)}
            />
            <select
              class="input filter"
              name="keyboard"
              aria-label="Keyboard layout of the guest"
              value={keyboard}
              onInput={({ currentTarget }) => chooseKeyboard(currentTarget.value as Keyboard)}
            >
              {KEYBOARDS.map((each) => (
                <option key={each} value={each}>
                  {each} keyboard
                </option>
              ))}
            </select>
            <button class="button" onClick={() => screen?.sendCtrlAltDel()}>
              Ctrl-Alt-Del
            </button>
          </>
        ) : (
          <button class="button" onClick={() => connect({ take: true })}>
            Take the keyboard
          </button>
        )}
        <button class="button" ref={fullScreen} onClick={() => void fillScreen(glass.current)}>
          <Maximize />
          Full screen
        </button>
      </div>
      <OrderLines orders={[orderOf()]} />
    </div>
  )
}

async function fillScreen(glass: HTMLElement | null): Promise<void> {
  await glass?.requestFullscreen()
  glass?.querySelector<HTMLElement>('textarea, canvas')?.focus()
}
