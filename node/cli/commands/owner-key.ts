/** `godwit owner-key` manages the one key with which a site comes back from its backups. */
import { resolve } from 'node:path'
import type { Answer } from '../../rpc/operations.ts'
import { view } from '../columns/column.ts'
import { type ArgumentRow, type Command, instead, type OptionRow } from '../command.ts'
import { unless, usage } from '../failures.ts'
import { confirmed, DRY_RUN } from '../input/confirmation.ts'
import type { Session } from '../session.ts'

type Shown = Answer<'owner-key.show'>

const SITE: OptionRow = { flags: '--site <site>', summary: 'another site than this one', complete: 'site' }
const KEY_FILE: ArgumentRow = {
  name: 'file',
  summary: "a file with the owner's key; - reads it from standard input",
  file: 'read',
}
const REPLACES = { what: "the site's present key for later backups, if it is another" }

export const OWNER_KEY_COMMANDS: readonly Command[] = [
  {
    name: 'owner-key show',
    summary: "Show the owner's key of a site, and where its file still lies",
    options: [SITE],
    examples: [['owner-key show', 'its fingerprint is in the name of its file']],
    views: { 'owner-key': view<Shown>('fingerprint', ['site', 'fingerprint', 'file']) },
    timeout: '10s',
    method: 'owner-key.show',
    kind: 'owner-key',
    params: (_, { site }) => ({ site }),
  },
  {
    name: 'owner-key confirm',
    summary: "Check your copy of the owner's key, and delete the key from this machine",
    about: 'Store the copy away from your hosts and your backups first, for example in a password manager.',
    arguments: [KEY_FILE],
    examples: [['owner-key confirm /media/stick/owner.key', 'a copy on a USB stick']],
    ending: instead<Shown>(({ fingerprint }) => `your copy of the owner's key ${fingerprint} is right`),
    timeout: '30s',
    run: confirmCopy,
  },
  {
    name: 'owner-key create',
    summary: "Make a new owner's key for this site",
    about:
      'The first encrypted backup does this by itself. Keep an earlier key as long as you keep the backups of its time.',
    destroys: REPLACES,
    examples: [['owner-key create', 'for a site whose backups began before it had a key']],
    ending: instead<Shown>(
      ({ file }) => `the key is in ${file}; store a copy elsewhere, and then: godwit owner-key confirm COPY`,
    ),
    timeout: '30s',
    async run(session) {
      if (!(await mayReplace(session, 'owner-key create'))) return 1
      const { createOwnerKey } = await import('../credentials/owner-key-files.ts')
      await session.showItem('owner-key', await createOwnerKey(session, false))
      return 0
    },
  },
  {
    name: 'owner-key set',
    summary: "Name an existing owner's key at a site, so that one file opens all backups",
    about:
      "Whoever has the key can read that site's secrets and configurations in its backups. Only the public half is sent.",
    arguments: [
      { ...KEY_FILE, summary: `${KEY_FILE.summary}; default: the key of this site`, optional: true },
    ],
    options: [SITE, DRY_RUN],
    destroys: REPLACES,
    examples: [['owner-key set --site market', 'a shop whose VMs this site backs up']],
    ending: instead<Shown>(
      ({ fingerprint, site }) => `${site} seals its secrets in backups for the key ${fingerprint}`,
    ),
    timeout: '30s',
    async run(session) {
      const file = session.words['file']
      const site = session.text('site')
      if ((file ?? site) === undefined)
        usage('name a file with a key, or with --site the site that gets the key of this one')
      const key =
        file === undefined ? (await session.get('owner-key.show')).key : await publicKeyIn(session, file)
      if (!(await mayReplace(session, 'owner-key set', key))) return 1
      const named = await unless(['NOT_FOUND'], session.get('owner-key.show', { site }))
      const kept = named?.key === key && named.file !== '' && { file: named.file }
      await session.print('owner-key', 'owner-key.set', { site, key, ...kept, dryRun: session.has('dryRun') })
      return 0
    },
  },
]

async function publicKeyIn({ io }: Session, file: string): Promise<string> {
  const { readOwnerKey } = await import('../credentials/owner-key-files.ts')
  const { publicHalfOf } = await import('../../vm/user-data/owner-key.ts')
  return publicHalfOf(await readOwnerKey(io, file))
}

async function mayReplace(session: Session, command: string, key = ''): Promise<boolean> {
  const named = await unless(['NOT_FOUND'], session.get('owner-key.show', { site: session.text('site') }))
  if (named === undefined || named.key === key) return true
  const question = `Replace the key ${named.fingerprint} of ${named.site}, which then opens no later secrets?`
  return confirmed(session, command, question)
}

async function confirmCopy(session: Session): Promise<number> {
  const { io } = session
  const { privateFilesOf } = await import('../credentials/private-files.ts')
  const { ownerKeyIn, publicHalfOf } = await import('../../vm/user-data/owner-key.ts')
  const copy = session.word('file')
  const { file, fingerprint, key, site } = await session.get('owner-key.show')
  if ((await publicKeyIn(session, copy)) !== key)
    usage(`${copy} has another key than ${fingerprint}, which ${site} names`)
  const files = privateFilesOf(io)
  const path = file.slice(file.indexOf(':') + 1)
  // The path comes from a peer, so only a file that holds this very key is deleted.
  const secret = file === '' ? undefined : ownerKeyIn((await files.read(path)) ?? '')
  const isHere = secret !== undefined && publicHalfOf(secret) === key
  if (isHere && files.isSame(resolve(io.cwd, copy), path))
    usage(`${copy} is the file that would be deleted: name your copy`)
  if (isHere) files.remove(path)
  else if (file !== '' && !file.startsWith(`${files.machine}:`))
    session.warn([`the key is also in ${file}, which is not on this machine: delete it there`])
  await session.print('owner-key', 'owner-key.set', { key })
  return 0
}
