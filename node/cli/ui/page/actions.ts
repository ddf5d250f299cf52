/**
 * The actions of the page. Each action is a command line, which the page shows and `godwit ui` runs. Both build it from
 * this table.
 */

export type Field = {
  readonly name: string
  readonly label: string
  /** Whether the field is a positional argument. Any other field becomes the flag with its name. */
  readonly isWord?: true
  readonly isRequired?: true
  readonly input?: 'checkbox' | 'datetime-local'
  /** The list from which the page suggests values for the field. */
  readonly choices?: 'targets' | 'images' | 'sites'
  readonly hint?: string
}

export type Action = {
  /** The label of the action's button. An action without a title is only for the page's internal use. */
  readonly title?: string
  /** The command line, in which `$` stands for the VM or the fleet. */
  readonly line: string
  readonly fields?: readonly Field[]
  /**
   * The confirmation that is asked before the command runs. Restores, and the rollback to an earlier revision, ask
   * their own question as in a terminal.
   */
  readonly question?: string
  /** Whether the action's form shows the output of the same command with --dry-run. */
  readonly hasForecast?: true
  /** Whether the action runs a job, which the page can cancel. */
  readonly isJob?: true
}

export const ACTIONS = {
  console: { title: 'Console', line: 'vm console $' },
  take: { title: 'Take the keyboard', line: 'vm console $ --take' },
  screen: { title: 'Screen', line: 'vm console $ --vnc' },
  start: { title: 'Start', line: 'vm start $' },
  stop: { title: 'Shut down', line: 'vm stop $', question: 'Shut down $, and keep it off?' },
  restart: { title: 'Restart', line: 'vm restart $', question: 'Shut down $, and start it again?' },
  kill: {
    title: 'Power off',
    line: 'vm stop $ --kill',
    question: 'Power off $ at once? It loses what it has not written to its disks.',
  },
  move: {
    title: 'Move',
    line: 'vm move $',
    fields: [{ name: 'to', label: 'To', isRequired: true, choices: 'targets', hint: 'a site or a host' }],
    hasForecast: true,
    isJob: true,
  },
  snapshot: {
    title: 'Take a snapshot',
    line: 'vm snapshot create $',
    fields: [
      { name: 'snapshot', label: 'Name', isWord: true, hint: 'optional' },
      { name: 'description', label: 'Description', hint: 'optional' },
      { name: 'memory', label: 'With its memory', input: 'checkbox' },
    ],
    isJob: true,
  },
  restore: {
    title: 'Restore to a time',
    line: 'vm restore $',
    fields: [{ name: 'at', label: 'The newest point until', isRequired: true, input: 'datetime-local' }],
    isJob: true,
  },
  revert: {
    title: 'Restore',
    line: 'vm snapshot restore $',
    fields: [{ name: 'snapshot', label: 'Snapshot', isWord: true, isRequired: true }],
    isJob: true,
  },
  create: {
    title: 'Create',
    line: 'vm create',
    fields: [
      { name: 'name', label: 'Name', isWord: true, isRequired: true },
      { name: 'image', label: 'Image', isRequired: true, choices: 'images', hint: 'debian:13' },
      { name: 'site', label: 'Site', choices: 'sites', hint: 'this one' },
      { name: 'memory', label: 'Memory', hint: '1GiB' },
      { name: 'cpus', label: 'CPUs', hint: '1' },
      { name: 'disk-size', label: 'Disk', hint: '10GiB' },
      { name: 'nic', label: 'Network', hint: 'user, bridge=br0' },
      { name: 'ssh-key', label: 'Public SSH key', hint: 'ssh-ed25519 AAAA…' },
    ],
    isJob: true,
  },
  pause: { title: 'Pause', line: 'fleet pause $' },
  resume: { title: 'Resume', line: 'fleet resume $' },
  promote: {
    title: 'Promote',
    line: 'fleet promote $',
    question: 'Open the next wave of $ without waiting for this one?',
  },
  rollback: { title: 'Roll back', line: 'fleet rollback $', question: 'Undo the newest revision of $?' },
  snapshots: { line: 'vm snapshot list $ -o json' },
  images: { line: 'image list -o json' },
  catalog: { line: 'image catalog -o json' },
} as const satisfies Record<string, Action>

export type ActionName = keyof typeof ACTIONS

/**
 * A request from the web page of `godwit ui`, with the keys `action`, `subject`, `forecast` and the fields of the
 * action.
 */
export type Order = Readonly<Record<string, string>>

/** A message from a running command to the page. In the other direction the page sends `yes`, `no` or `cancel`. */
export type Report =
  | { readonly kind: 'out' | 'err' | 'question'; readonly text: string }
  | { readonly kind: 'exit'; readonly code: number }

export const actionOf = (name = ''): Action | undefined =>
  Object.hasOwn(ACTIONS, name) ? ACTIONS[name as ActionName] : undefined

/** Returns the words of the command line without `godwit`, or a text that says why the order is refused. */
export function wordsOf(order: Order): string[] | string {
  const action = actionOf(order['action'])
  if (action === undefined) return 'the page has no such action'
  const odd = Object.values(order).find((value) => value.trim().startsWith('-'))
  if (odd !== undefined) return `${odd}: a value cannot begin with a hyphen`
  const words = action.line.split(' ').map((word) => (word === '$' ? (order['subject'] ?? '') : word))
  for (const { input, isWord, name } of action.fields ?? []) {
    const value = order[name]?.trim() ?? ''
    if (value === '') continue
    if (isWord === undefined) words.push(`--${name}`)
    if (input !== 'checkbox') words.push(value)
  }
  return action.hasForecast && order['forecast'] !== undefined ? [...words, '--dry-run'] : words
}
