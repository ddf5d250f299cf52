/** Shows the form of an action that has fields, with a live preview of its command line and the forecast of a move. */
import { byId, fill } from '../../../endpoints/status/page/client.ts'
import type { PageData } from '../../../endpoints/status/page/data.ts'
import { html, type Markup, put } from '../../../endpoints/status/page/markup.ts'
import { actionOf, type Field, type Order } from './actions.ts'
import { lineOf, outputOf, perform } from './commands.ts'

const CHOICES: Readonly<
  Record<NonNullable<Field['choices']>, (data: PageData) => string[] | Promise<string[]>>
> = {
  sites: ({ sites }) => sites.map(({ name }) => name),
  targets: ({ hosts, sites }) => [
    ...sites.map(({ name }) => name),
    ...hosts.map(({ name, site }) => `${site}/${name}`),
  ],
  images: async () => [...new Set([...(await namesOf('images')), ...(await namesOf('catalog'))])],
}

/** The forecast of a move reads disks and tests the link, so it waits for a pause in the typing. */
const TYPING_MS = 600

export const closeForm = (): void => byId('form').replaceChildren()

/**
 * Opens the form of an action.
 * @param begun The action and its subject.
 * @param ended Called with the command's exit status.
 */
export function openForm(begun: Order, data: PageData, ended: (code: number, order: Order) => void): void {
  const { fields = [], hasForecast, title } = actionOf(begun['action']) ?? {}
  const form = document.createElement('form')
  fill(
    form,
    put(
      html`<div class="fields">${fields.map(fieldOf)}</div>
        <div class="line"></div>
        ${hasForecast && html`<pre class="forecast" role="status"></pre>`}
        <p><button class="main">${title}</button> <button type="reset">Cancel</button></p>`,
    ),
  )
  byId('form').replaceChildren(form)
  const orderOf = (): Order => ({
    ...Object.fromEntries(fields.map((field) => [field.name, valueOf(form, field)])),
    ...begun,
  })
  const showLine = (): void => fill(form.querySelector('.line') as Element, put(lineOf(orderOf())))
  showLine()
  form.addEventListener('input', showLine)
  if (hasForecast) form.addEventListener('input', forecaster(form, orderOf))
  form.addEventListener('reset', closeForm)
  form.addEventListener('submit', (event) => {
    event.preventDefault()
    const order = orderOf()
    form.remove()
    void perform(order).then((code) => {
      // After a usage error the form is shown again with its values, so that they can be corrected.
      if (code === 2 && byId('form').childElementCount === 0) byId('form').append(form)
      ended(code, order)
    })
  })
  form.querySelector('input')?.focus()
  for (const { choices } of fields) if (choices !== undefined) void offer(form, choices, data)
}

const fieldOf = ({ choices, hint, input, isRequired, label, name }: Field): Markup =>
  html`<label
    ><span>${label}</span>
    <input
      name="${name}"
      type="${input ?? 'text'}"
      placeholder="${hint}"
      autocomplete="off"
      step="1"
      ${choices && html`list="${choices}-choices"`}
      ${isRequired && html`required`}
    />${choices && html`<datalist id="${choices}-choices"></datalist>`}</label
  >`

function valueOf(form: HTMLFormElement, { input, name }: Field): string {
  const { checked, value } = form.elements.namedItem(name) as HTMLInputElement
  if (input === 'checkbox') return checked ? 'yes' : ''
  // A time is sent in UTC, because the command may run in another time zone than the browser.
  return input === 'datetime-local' && value !== ''
    ? new Date(value).toISOString().replace('.000', '')
    : value
}

async function offer(form: HTMLFormElement, kind: keyof typeof CHOICES, data: PageData): Promise<void> {
  const names = await CHOICES[kind](data)
  form.querySelector(`#${kind}-choices`)?.replaceChildren(...names.map((name) => new Option('', name)))
}

async function namesOf(action: string): Promise<string[]> {
  const { code, out } = await outputOf({ action })
  const items = code === 0 ? (JSON.parse(out) as { items: { name: string; container?: object }[] }).items : []
  return items.filter(({ container }) => container === undefined).map(({ name }) => name)
}

function forecaster(form: HTMLFormElement, orderOf: () => Order): () => void {
  const place = form.querySelector('.forecast') as HTMLElement
  let newest = 0
  const forecast = async (turn: number): Promise<void> => {
    if (turn !== newest || !form.isConnected || !form.checkValidity()) return
    place.textContent = 'Working out the forecast…'
    const { err, out } = await outputOf({ ...orderOf(), forecast: 'yes' })
    if (turn === newest) place.textContent = out + err
  }
  return () => {
    place.textContent = ''
    setTimeout((turn: number) => void forecast(turn), TYPING_MS, ++newest)
  }
}
