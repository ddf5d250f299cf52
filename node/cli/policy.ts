/** Implements the `policy` commands. */
import { Document, visit } from 'yaml'
import { must } from '../../protocols/outcome.ts'
import { parseDuration } from '../base/duration.ts'
import { clean } from '../base/text.ts'
import { parsePolicy, POLICY_FILE_BYTES_MAX } from '../placement/policy/policy-text.ts'
import type { WrittenPolicy } from '../placement/policy/schema.ts'
import type { PolicyView } from '../rpc/operations/balance.ts'
import { usage } from './failures.ts'
import type { Session } from './session.ts'
import { readFileOrStdin } from './input/text-input.ts'
import { localTime } from './input/times.ts'
import { lossesOfPolicy } from './files/policy.ts'
import { needsConsent } from './input/confirmation.ts'
import { confirmedLosses } from './losses.ts'

export async function show(session: Session): Promise<number> {
  const answered = await session.ask('policy.show', {
    site: session.text('site'),
    version: versionOf(session),
  })
  if (session.isText) session.io.out(clean(fileOf(answered.value)))
  else await session.show('policy', answered)
  return 0
}

export async function apply(session: Session): Promise<number> {
  const policy = await read(session)
  if (needsConsent(session)) {
    const site = session.text('site')
    const after = await session.get('policy.apply', { site, policy, dryRun: true })
    const losses = lossesOfPolicy(await session.get('policy.show', { site }), after)
    if (!(await confirmedLosses(session, `the policy of site ${after.site}`, losses))) return 1
  }
  return change(session, 'policy.apply', { policy })
}

export const rollback = (session: Session): Promise<number> =>
  change(session, 'policy.rollback', { version: versionOf(session) })

export async function test(session: Session): Promise<number> {
  const since = session.text('since') ?? '7d'
  const hours = (parseDuration(since) ?? 0) / 3_600_000
  if (hours < 1 / 60 || hours > 30 * 24) usage(`--since ${since}: write a duration from 1m to 30d`)
  await session.print('policy-replay', 'policy.test', {
    site: session.text('site'),
    policy: await read(session),
    hours,
  })
  return 0
}

async function change(
  session: Session,
  method: `policy.${'apply' | 'rollback'}`,
  params: object,
): Promise<number> {
  const dryRun = session.has('dryRun')
  const answered = await session.ask(method, { ...params, site: session.text('site'), dryRun })
  const { changed = [], effective, site, version, written } = answered.value
  // Without `from`, a person would read `lasts: 10m to 15m` as a range.
  const changes = session.isForPerson
    ? changed.map((line) => line.replace(/: (?=.+ to )/, ': from '))
    : changed
  const lines = [
    `site ${site} ${dryRun ? 'would have' : 'has'} version ${version} of its policy`,
    ...(changes.length > 0 ? changes : ['no value changes']),
  ]
  if (session.isText) session.io.out(clean(`${lines.join('\n  ')}\n`))
  else await session.show('policy', answered)
  if (written.window !== undefined && parseDuration(written.window) !== parseDuration(effective.window ?? ''))
    session.warn([
      `window is ${effective.window}, not ${written.window}: it has up to 288 values, and covers lasts and sleepAfter`,
    ])
  return 0
}

async function read(session: Session): Promise<WrittenPolicy> {
  const word = session.words['file']
  const flag = session.text('file')
  const file =
    (word && flag ? undefined : (word ?? flag)) ??
    usage('name one file with the policy', 'godwit policy show > policy.yaml')
  const text = await readFileOrStdin(session.io, file, POLICY_FILE_BYTES_MAX)
  return must(parsePolicy(text, file === '-' ? 'stdin' : file))
}

function versionOf({ words: { version } }: Session): number | undefined {
  if (version === undefined) return undefined
  return /^\d{1,9}$/.test(version)
    ? Number(version)
    : usage(`${version} is not the number of a version; a site is named with --site`, 'godwit policy show')
}

/**
 * Formats a policy as an editable file. Defaults are written as comments, so that they are still derived from the other
 * keys after the file is applied.
 */
function fileOf({ effective, site, version, versions, written }: PolicyView): string {
  const own = version === 0 || Object.keys(written).length === 0 ? { mode: effective.mode } : written
  const defaults = Object.entries(effective).filter(([key]) => !(key in own))
  return [
    `# The policy of site ${site}, version ${version}`,
    yamlOf(own),
    ...(defaults.length > 0
      ? ['', '# Defaults:', yamlOf(Object.fromEntries(defaults)).replaceAll(/^/gm, '# ')]
      : []),
    ...(versions.length > 0 ? ['', '# Versions:'] : []),
    ...versions.map(
      (each) =>
        `#   ${each.version}  ${localTime(each.appliedAt)}${each.restores === null ? '' : `  back to ${each.restores}`}`,
    ),
    '',
  ].join('\n')
}

function yamlOf(value: object): string {
  const document = new Document(value)
  visit(document, { Collection: (key, node) => void (node.flow = key !== null && !node.has('hourly')) })
  return document.toString({ lineWidth: 0 }).trimEnd()
}
