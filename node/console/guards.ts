/**
 * Checks what the console's page asks for. The page may run only the commands and flags of model/actions.ts, and no value
 * may name a file or a variable of the operator's machine. Only `site protect` takes a new folder of the peer's host.
 */
import { z } from 'zod'
import { CATALOG_NAME } from '../cli/commands/arguments.ts'
import { usage } from '../cli/failures.ts'
import type { Session } from '../cli/session.ts'
import { FORMS } from './forms.ts'
import { ACTIONS, type CommandName } from './model/actions.ts'
import type { RunRequest } from './model/messages.ts'
import { type Order, textsOf } from './model/orders.ts'

/** The longest run creates a VM, protects it, and schedules its backups. */
const ORDERS_MAX = 3

const runRequest = z.strictObject({
  orders: z
    .array(
      z.strictObject({
        command: z.enum(Object.keys(ACTIONS) as CommandName[]),
        values: z.record(z.string(), z.union([z.string(), z.boolean(), z.array(z.string())])),
        basis: z.strictObject({ vm: z.string(), digest: z.string() }).optional(),
      }),
    )
    .min(1)
    .max(ORDERS_MAX),
  purpose: z.enum(['task', 'check', 'preview', 'viewer']),
  uploadBytes: z.int().min(0).optional(),
})

export function parseRunRequest(text: string): RunRequest | undefined {
  try {
    return runRequest.parse(JSON.parse(text))
  } catch {
    return undefined
  }
}

/** The values that the console may give, where a command accepts more. */
const GUARDS: Readonly<Record<string, (text: string) => boolean>> = {
  'ssh-key': (text) => /\sAAAA/.test(text),
  file: (text) => text === '-',
  'user-data': (text) => text === '-',
  env: (text) => text.indexOf('=') > 0,
  path: (text) =>
    /^(-$|(https?|docker):\/\/)/.test(text) ||
    (CATALOG_NAME.test(text) && !/^(rootfs|.*-archive):/i.test(text)),
}

/** @throws GodwitError USAGE if the console may not run the order. */
export async function checkOrder(session: Session, { basis, command, values }: Order): Promise<void> {
  const { fields } = FORMS[command]
  const unknown = Object.keys(values).find((key) => !fields.some(({ name }) => name === key))
  if (unknown !== undefined) usage(`the console has no field ${unknown} for ${command}`)
  if (command === 'vm files' && !['ls', 'get'].includes(values['action'] as string))
    usage('the console only lists and gets files')
  for (const { hint, isArgument, isRequired, name, suggests } of fields) {
    const texts = textsOf(values[name])
    // A missing argument is refused, because the next argument would take its place without passing its guard.
    if (isRequired && texts.length === 0) usage(`${name}: it needs a value`)
    for (const text of texts) {
      if (GUARDS[name]?.(text) === false) usage(`${isArgument ? '' : '--'}${name}: write ${hint}`)
      // The command line reads a bare size as MiB, but in the forms of other tools it means GiB.
      if (/^(disk|disk-size|size)$/.test(name) && /\d$/.test(text))
        usage(`--${name}: write a unit, as in ${text.replace(/.*=/, '')}GiB`)
      if (isArgument && /^-./.test(text)) usage(`${name}: it cannot begin with a hyphen`)
      // A new bucket is refused, because it would take the credentials of this shell to a place that the page has chosen.
      const isKnownOnly =
        suggests === 'repository' || (suggests === 'new-repository' && !text.startsWith('/'))
      if (isKnownOnly) await checkRepository(session, text)
    }
  }
  if (basis === undefined) return
  const { digest, vm } = await session.get('vm.show', { name: basis.vm })
  if (digest !== basis.digest)
    usage(
      `somebody has changed ${vm.name} since this dialog was opened, so nothing was changed`,
      'open it again',
    )
}

/** @throws GodwitError USAGE unless the peer already uses this backup repository. */
export async function checkRepository(session: Session, path: unknown): Promise<void> {
  const { places } = await session.get('backup.places')
  if (!places.includes(path as string))
    usage(
      `the console uses only repositories that ${session.peer} has used before`,
      'godwit vm backup VM --to PLACE, in a terminal',
    )
}
