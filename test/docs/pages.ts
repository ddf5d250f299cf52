/** The pages that are printed from tables. Each is a function of the sources, so a stale page is found by printing it. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { COMMANDS } from '../../node/cli/commands.ts'
import { CONFIG_KEYS } from '../../node/base/config/config-keys.ts'
import { isMethod, type Method, OPERATIONS, type RequestName } from '../../node/rpc/operations.ts'
import { closedToViewers } from '../../node/rpc/roles.ts'
import { CHECKS } from '../../node/cli/doctor/checks.ts'
import { METRICS } from '../../node/observation/metrics.ts'
import { RULES } from '../../protocols/error-rules.ts'
import { type Failure } from '../../protocols/errors.ts'
import { cliPage } from './cli-page.ts'
import { filesPage } from './files-page.ts'
import { limitsPage } from './limits-page.ts'
import { policyPage } from './policy-page.ts'
import { problemsPage } from './problems-page.ts'
import { protocolsPage } from './protocols-page.ts'
import { eventsPage } from './events-page.ts'
import { inline } from './table-cell.ts'
import { networkFilePage } from './network-file-page.ts'
import { specPage } from './spec-page.ts'
import { OF_LIMITED } from '../../node/api/scopes/mesh-commands.ts'
import { always } from '../../node/api/scopes/relations.ts'
import { PEER_QUESTIONS } from '../../node/rpc/peer-questions.ts'
import { RULES as SCOPE_RULES } from '../../node/api/scopes/table.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')

export const PAGES: Readonly<Record<string, () => string>> = {
  'docs/reference/permissions.md': permissionsPage,
  'docs/reference/cli.md': cliPage,
  'docs/reference/config.md': configPage,
  'docs/reference/errors.md': errorsPage,
  'docs/reference/events.md': eventsPage,
  'docs/reference/files.md': filesPage,
  'docs/reference/limits.md': limitsPage,
  'docs/reference/metrics.md': metricsPage,
  'docs/reference/doctor.md': doctorPage,
  'docs/reference/policy.md': policyPage,
  'docs/reference/problems.md': problemsPage,
  'docs/internals/protocols.md': protocolsPage,
  'docs/reference/network-file.md': networkFilePage,
  'docs/reference/vm-spec.md': specPage,
  'docs/internals/decisions/README.md': decisionsPage,
}

const printed = (source: string): string =>
  `<!-- Printed from ${source} by \`npm run docs\`. Change it there. -->\n`

/** Fields that are lists, and what stands for one of their items. */
const LISTS: Readonly<Record<string | symbol, string>> = {
  names: '<name>',
  choices: '<choice>',
  vms: '<vm>',
  members: '<peer>',
  holders: '<peer>',
  sites: '<site>',
  missing: '<peer>',
  groups: '<group>',
  lacking: '<peer>',
  given: '<key>',
  users: '<user>',
  copies: '<copy>',
  locked: '<volume>',
  marks: '<mark>',
}

/** A value of every field of a failure that reads as the field's name. */
const placeholder = new Proxy<object>(
  {},
  {
    get: (_, field) => {
      const one = LISTS[field]
      if (one !== undefined) return [one, '…']
      if (field === 'reasons') return [{ host: '<host>', why: '<why>' }]
      return `<${String(field)}>`
    },
  },
) as Failure

/** The page shows the usual next step of a failure that may bring its own. */
const withoutNext = new Proxy(placeholder, {
  get: (failure, field) => (field === 'next' || field === 'check' ? undefined : Reflect.get(failure, field)),
})

type Say = (failure: Failure) => string | undefined

function errorsPage(): string {
  const rows = Object.entries(RULES).map(([code, rule]) => {
    const { say, next } = rule as unknown as { readonly say: Say; readonly next?: Say }
    const cells = [
      `\`${code}\``,
      rule.exit,
      rule.retry ? 'yes' : 'no',
      inline(say(placeholder) ?? ''),
      inline(next?.(withoutNext) ?? next?.(placeholder) ?? ''),
    ]
    // Some texts compute with their fields.
    return `| ${cells.join(' | ')} |`.replaceAll('NaN', '<n>')
  })
  return `${printed('protocols/error-rules.ts')}
# Errors

\`exit\` is the exit status of the command. With \`retry\`, the same command may succeed later.

| code | exit | retry | message | next step |
|---|---|---|---|---|
${rows.join('\n')}
`
}

function metricsPage(): string {
  const rows = Object.entries(METRICS).map(([name, { type, labels, help }]) => {
    const names = labels.map((label) => `\`${label}\``).join(', ')
    return `| \`${name}\` | ${type} | ${names} | ${inline(help)} |`
  })
  return `${printed('node/observation/metrics.ts')}
# Metrics

What \`/metrics\` of a peer's status endpoint serves. Metrics of hosts and VMs are those of this peer. With \`/metrics?mesh=1\` one
peer answers for all that it reaches, and \`godwit_host_age_seconds\` says how old each part is; use it for one peer of the mesh only.
[grafana.json](grafana.json) is a dashboard for such a source: import it in Grafana.

| metric | type | labels | what it is |
|---|---|---|---|
${rows.join('\n')}
`
}

/** Checked by print.test.ts. */
export const CONFIG_EXAMPLE = `dataDir: /var/lib/godwit
markDir: /var/lib/godwit-marks # keep it out of backups of dataDir
name: quay
listen: [/ip4/0.0.0.0/tcp/4710]
announce: [/dns4/quay.example.org/tcp/4710] # only if other peers dial another address
mdns: true
http: { listen: '127.0.0.1:4780' } # or off
capacity: { cpus: 8, memoryMiB: 16384, diskGiB: 200 } # for VMs
labels: { rack: a1, gpu: none }
driver: auto
log: { level: info }
`

function configPage(): string {
  const rows = CONFIG_KEYS.map(
    ({ key, byFleet, env, flag, kind, summary, otherwise }) =>
      `| \`${key}\`${byFleet ? ' †' : ''} | ${kind} | ${inline(summary)} | ${inline(otherwise)} | \`${env}\` | \`--${flag}\` |`,
  )
  return `${printed('node/base/config/config-keys.ts')}
# Configuration

The configuration is a YAML file: \`--config FILE\`, else \`GODWIT_CONFIG\`, else \`/etc/godwit/config.yaml\` for root and
\`~/.config/godwit/config.yaml\` for other users. Every key is optional. A flag comes before a variable, that before the file, and
that before the default. \`godwit config show --origin\` shows where each value comes from, and \`godwit config validate FILE\`
checks a file. A [fleet of hosts](../guides/host-fleet.md) can set the keys with †.

| key | type | meaning | default | variable | flag |
|---|---|---|---|---|---|
${rows.join('\n')}

A *list* is a YAML list in the file, and has commas in a variable; its flag is repeatable. *labels* are \`key: value\` in the file,
and \`key=value\` elsewhere. A relative path in the file is relative to the folder of the file.

\`\`\`yaml
${CONFIG_EXAMPLE}\`\`\`
`
}

function doctorPage(): string {
  const rows = CHECKS.map(({ looksAt, name }) => `| \`${name}\` | ${inline(looksAt)} |`)
  return `${printed('node/cli/doctor/checks.ts')}
# The checks of godwit doctor

| check | what it looks at |
|---|---|
${rows.join('\n')}
`
}

function permissionsPage(): string {
  const why = (Object.keys(OPERATIONS) as Method[]).map(
    (method) => [method, closedToViewers(method)] as const,
  )
  const open = why.flatMap(([method, closed]) =>
    closed === undefined ? [`| \`${method}\` | \`${OPERATIONS[method].kind}\` |`] : [],
  )
  const closed = why.flatMap(([method, because]) =>
    because === undefined || OPERATIONS[method].changes ? [] : [`| \`${method}\` | ${inline(because)} |`],
  )
  const files = COMMANDS.filter(({ worksOn }) => worksOn === undefined).flatMap(
    ({ name, arguments: words = [], options = [] }) =>
      [...words.map((row) => ({ ...row, flags: row.name })), ...options].flatMap(({ file, flags }) =>
        file === undefined || file === 'host'
          ? []
          : [`| \`${name}\`: \`${flags}\` | ${file === 'local-or-guest' ? 'read or written' : file} |`],
      ),
  )
  const local = COMMANDS.flatMap(({ name, worksOn }) =>
    worksOn === undefined ? [] : [`| \`godwit ${name}\` | ${worksOn} |`],
  )
  const named = (names: readonly string[]): string => names.map((name) => `\`${name}\``).join(', ')
  const table = (isListed: (method: RequestName) => boolean): string[] =>
    [...Map.groupBy(SCOPE_RULES, ({ about }) => about)].flatMap(([about, rules]) => {
      const names = rules.flatMap(({ methods }) => methods).filter(isListed)
      return names.length === 0 ? [] : `| ${about} | ${named(names)} |`
    })
  const scopes = table(isMethod)
  const isSent = (method: RequestName): boolean =>
    ({ ...OPERATIONS, ...PEER_QUESTIONS })[method].askers !== undefined
  const related = SCOPE_RULES.filter(({ free }) => free !== undefined && free !== always).flatMap(
    ({ methods }) => methods,
  )
  return `${printed('the tables of roles, scopes and commands')}
# Permissions

[Access](../guides/access.md) explains roles and scopes.

## What a viewer may ask

Commands are made of these operations. All that change something are for operators only, and so are those of the second table.
\`vm move --dry-run\` is \`vm.forecast\`; with \`--check\` it is \`vm.rehearse\`.

| for viewers | \`-o json\` kind |
|---|---|
${open.join('\n')}

| for operators only | because |
|---|---|
${closed.join('\n')}

## What a scope allows

| the scope must include | operations |
|---|---|
${scopes.join('\n')}

## What other sites may ask

A trusted site may send all of these. A [limited one](../guides/limited-sites.md) is an admin of itself, and has the roles that it
was granted. No other request is served to another site.

| its rights must include | operations and questions |
|---|---|
${table(isSent).join('\n')}

These need neither a role nor a signature where they continue what the asked site has begun, such as a move to the asker:
${named(related)}.

Of the commands of the mesh's log, a limited site may propose only these, about itself, its VMs and the sites at which it has a
role: ${named(Object.keys(OF_LIMITED))}.

## From another machine

| file of the laptop | is |
|---|---|
${files.join('\n')}

These commands have to be typed on the host itself:

| command | because it works on |
|---|---|
${local.join('\n')}
`
}

/** Decisions in the order of their numbers, each by its own title. */
function decisionsPage(): string {
  const rows = globSync('docs/internals/decisions/[0-9]*.md', { cwd: root })
    .toSorted()
    .map((path) => {
      const [, number = '', title = ''] = /^# (\d+)\. (.+)$/m.exec(read(path)) ?? []
      return `| ${number} | [${inline(title)}](${path.replace('docs/internals/decisions/', '')}) |`
    })
  return `${printed('the titles of these pages')}
# Decisions

Each page has a decision that holds today, its reasons, and the alternatives that were rejected. Numbers may be
missing.

| | |
|---|---|
${rows.join('\n')}
`
}
