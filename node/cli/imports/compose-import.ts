/** `godwit import`: reads a Compose file and its env files, and prints the documents for `apply`. It prints no password. */
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { fileFailure, writeWhole } from '../../../storage/files/system/durable.ts'
import { withoutPrivateValues } from '../../vm/imports/compose-secrets.ts'
import { must } from '../../../protocols/outcome.ts'
import { readYaml, type YamlDocument } from '../../base/config/yaml.ts'
import { translateCompose } from '../../vm/imports/compose.ts'
import { whyNoSubnet } from '../../drivers/network/subnets.ts'
import { usage } from '../failures.ts'
import { yamlText } from '../output/formats.ts'
import type { Session } from '../session.ts'
import { BYTES_MAX, readFileOrStdin } from '../input/text-input.ts'
import { commentsFor, leftComments } from './report.ts'
import { filesIn, overridesOf, variablesOf } from './compose-files.ts'

export async function importCompose(session: Session): Promise<number> {
  const { io } = session
  const file = session.word('file')
  const folder = dirname(file)
  const subnet = session.text('subnet')
  const why = subnet && whyNoSubnet(subnet)
  if (why) usage(`--subnet: ${why}`)
  const text = await readFileOrStdin(io, file)
  const [document] = must(readYaml({ code: 'SPEC_INVALID', file, text, bytesMax: BYTES_MAX }, 1))
  const cwd = resolve(io.cwd, folder)
  const files = filesIn(cwd, io.env['HOME'])
  const isFile = (path: string): boolean => files.kindOf(path) === 'file'
  const variables = variablesOf(
    io,
    session.text('variables') ?? (isFile('.env') ? join(folder, '.env') : undefined),
  )
  const name = session.text('name') ?? variables.get('COMPOSE_PROJECT_NAME')
  const volumeSize = session.text('volumeSize') ?? '10GiB'
  const { variables: values, ...translated } = translateCompose(document as YamlDocument, {
    files,
    folder: basename(cwd),
    hostFolders: session.list('hostFolder').map((path) => resolve(io.cwd, path)),
    name,
    subnet,
    variables,
    volumeSize,
  })
  const secretsFolder = join(cwd, `${translated.name}.secrets`)
  const hidden = withoutPrivateValues({ ...translated, variables: values }, secretsFolder)
  await writeSecrets(session, secretsFolder, hidden.files)
  const composed = { ...translated, documents: hidden.documents }
  const leftBehind = [
    ...composed.leftBehind,
    ...overridesOf(files, file).map((key) => ({
      key,
      why: 'docker compose config | godwit import - merges it',
    })),
  ]
  if (!session.isText && session.output.format !== 'yaml') {
    await session.showItem('compose-import', { ...composed, leftBehind })
    return 0
  }
  const { after, before, documents, startsLater } = composed
  const head =
    commentsFor(`Before godwit apply${startsLater ? ' --no-start' : ''}:`, before) +
    commentsFor(startsLater ? 'After it, which needs --no-start:' : 'After it:', after) +
    leftComments(leftBehind)
  io.out([head, ...(await Promise.all(documents.map(yamlText)))].join('---\n'))
  if (!io.stdoutTty) session.note(head.trimEnd())
  return 0
}

/** Writes the containers' user data into a folder that only this user can enter, and that git ignores. */
async function writeSecrets(
  session: Session,
  folder: string,
  files: ReadonlyMap<string, string>,
): Promise<void> {
  if (files.size === 0) return
  try {
    await mkdir(folder, { recursive: true, mode: 0o700 })
    await writeFile(join(folder, '.gitignore'), '*\n')
    for (const [path, value] of files) await writeWhole(path, (to) => to.writeFile(value), 0o600)
  } catch (error) {
    throw new GodwitError(fileFailure(error, folder), { cause: error })
  }
  session.note(`passwords and other private values are in ${folder}, where godwit apply reads them`)
}
