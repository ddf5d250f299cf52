/** `image pin --copies`, which waits for the copies, and `image copies`. */
import { GodwitError } from '../../../../protocols/errors.ts'
import { COPIES_MAX } from '../../../../protocols/limits.ts'
import type { Command } from '../../command.ts'
import { PARTIAL, usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { listed } from '../../../base/text.ts'
import type { CopiesView } from '../../../rpc/views.ts'

/** The default of --timeout with --copies, which allows for a large image and a slow link. */
const COPY_MS = 12 * 3_600_000
const LOOK_MS = 1_000

export const IMAGE_COPIES_COMMAND: Command = {
  name: 'image copies',
  summary: 'List the images that are pinned on several hosts, and the hosts that keep them',
  about: 'The list covers all sites. If an image has too few copies, it says why.',
  examples: [
    ['image copies', 'with the hosts that keep each image'],
    ['image copies -o json', 'for scripts'],
  ],
  lists: true,
  timeout: '30s',
  method: 'image.copies',
  kind: 'image-copies',
}

/** Pins an image on several hosts, and waits until the mesh's leader has made the copies or can make no more. */
export async function pinCopies(session: Session, copies: number): Promise<number> {
  const { io } = session
  if (session.text('peer') !== undefined)
    usage('--copies chooses the hosts itself, so it cannot be used with --peer')
  if (copies > COPIES_MAX) usage(`--copies ${copies}: write a number of at most ${COPIES_MAX}`)
  const name = session.word('image')
  const dryRun = session.has('dryRun')
  let answered = await session.ask('image.copies.set', { name, copies, dryRun })
  const afterMs = session.timeoutOr(COPY_MS)
  const endMs = io.nowMs() + afterMs
  let noted = ''
  // Only the mesh's leader sets `copying`, so the command also waits while there is no leader.
  const isPending = (): boolean => !dryRun && answered.value.copying !== false
  while (isPending()) {
    const text = copiesText(answered.value)
    if (io.nowMs() >= endMs) {
      const next = `the pin stays, and ${text}; see godwit image copies`
      throw new GodwitError({ code: 'TIMEOUT', what: `copying image ${name}`, afterMs, next })
    }
    if (text !== noted) session.note(`waiting: ${text}`)
    noted = text
    await io.sleep(LOOK_MS)
    const listed = await session.ask('image.copies', { image: answered.value.id })
    const [value] = listed.value
    if (value === undefined) throw new GodwitError({ code: 'CANCELLED', what: `the pin of image ${name}` })
    answered = { ...listed, value }
  }
  const { keepers, reasons } = answered.value
  await session.show('image-copies', answered)
  session.warn(reasons)
  if (keepers.length >= copies) return 0
  session.warn([
    dryRun ? 'too few hosts can take a copy now' : 'the missing copies are made once a host can take them',
  ])
  return PARTIAL
}

/** Says how many copies a pinned image has, and where. */
export function copiesText({ copies, keepers, name }: CopiesView): string {
  const where = keepers.length === 0 ? '' : `, on ${listed(keepers)}`
  return `image ${name} has ${keepers.length} of ${copies} ${copies === 1 ? 'copy' : 'copies'}${where}`
}
