/**
 * Renders a fleet's template with one row of its table of sites, which gives the settings of that site (`RenderedRevision`).
 * `apply` renders every row, and each site renders its own row.
 *
 * Invariant: a cell is one value. It is never searched for placeholders, and never parsed as YAML or by a shell.
 */
import { z } from 'zod'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { parseHours } from '../../../../protocols/rate/schedule.ts'
import { isTimeZone } from '../../../base/config/wall-time.ts'
import {
  checkValue,
  type MistakeKind,
  nearest,
  type Path,
  schemaAt,
  valueAt,
} from '../../../base/config/yaml.ts'
import { inProject } from '../../../state/access/projects.ts'
import { isMap } from '../../../base/plain-data.ts'
import { whyUnreachable } from '../../../vm/health.ts'
import { escapeSecrets, secretNamesIn, withSealed } from '../../../vm/user-data/sealed-user-data.ts'
import { digestOf } from '../../../vm/spec/spec-digest.ts'
import { writtenSpec } from '../../../vm/spec/spec-text.ts'
import type { NewSpec, VmSpec } from '../../../vm/spec/spec.ts'
import { writeSpec } from '../../../vm/spec/stored-spec.ts'
import { filledUserData, filledYaml, scriptOfCommand } from './cloud-init.ts'
import { hasPlaceholder, namesIn, PLACEHOLDER } from './placeholders.ts'
import type { FleetImage, Revision, SiteRow, RenderedRevision } from './revision.ts'
import { columnKey, type FleetKeys, fleetKeys, msOf, outcomeOf } from './template.ts'
import { withKernel } from '../../../vm/kernel-disc.ts'
import { DISKS_MAX } from '../../../../protocols/limits.ts'
import { withMarks, withImageKeys } from '../../../vm/mountable.ts'
import { isContainer, isOfProgram, IMAGE_SLOT, CHANGES_SLOT } from '../../../vm/runtimes.ts'
import { lacksChangesDisk } from '../../../vm/containers/container-spec.ts'

type Values = SiteRow['values']
type Refuse = (path: Path, why: string, kind?: MistakeKind) => void

/** A template filled with the values of one site. Its spec still has image names and the placeholders of secrets. */
export type Rendered = FleetKeys & { readonly spec: NewSpec; readonly timeZone: string | undefined }

export function termsOf(
  revision: Pick<Revision, 'fleet' | 'images' | 'project' | 'sites' | 'template'>,
  site: string,
): Outcome<RenderedRevision> {
  const { fleet, project, sites, template } = revision
  const row = Object.hasOwn(sites, site) ? sites[site] : undefined
  if (row === undefined) return failed({ code: 'NOT_FOUND', what: `site of fleet ${fleet}`, name: site })
  const rendered = outcomeOf(
    checkValue(renderer({ ...row.values, name: site }), { ...template, fleet, project }),
  )
  if (!rendered.ok) return rendered
  const { count, locked, secrets, spec: named, timeZone, update, vm } = rendered.value
  const missing = imageNamesIn(named).find((name) => !Object.hasOwn(revision.images, name))
  if (missing !== undefined) return failed({ code: 'NOT_FOUND', what: 'image', name: missing })
  const imageOf = (name: string): FleetImage => revision.images[name] as FleetImage
  const origins = { containerIn: (name: string) => imageOf(name).container }
  const marked = withMarks(withImageKeys(named, origins), origins)
  if (!marked.ok) return marked
  const disks = marked.value.disks.map((disk) =>
    disk.image === undefined ? disk : { ...disk, image: imageOf(disk.image).image },
  )
  const spec = { ...marked.value, disks }
  const { cloudInit } = spec
  const versions = secretNamesIn(cloudInit?.userData ?? '').map((name) =>
    String(secrets[name]?.version ?? ''),
  )
  const userDataDigest = digestOf([cloudInit?.userData, versions])
  const [hours, window] = [count.hours, update.window].map((text) => parseHours(text ?? ''))
  return ok({
    // The spec is hashed in its stored form, so that a key with a default that a later version adds changes no digest.
    digest: digestOf([JSON.parse(writeSpec(spec as VmSpec)), userDataDigest]),
    userDataDigest,
    spec: sealedSpec(spec, row.sealed),
    images: imageNamesIn(named).map(imageOf),
    replace: systemSlots(vm.disks, spec),
    locked: lockedKeys(locked),
    count: {
      min: count.min,
      max: count.max,
      ...(count.cpu !== undefined && { cpu: Number.parseInt(count.cpu) / 100 }),
      ...(hours && { hours }),
    },
    ...(timeZone !== undefined && { timeZone }),
    ...(window && { window }),
    checks: update.checks,
    deadlineMs: msOf(update.deadline),
    bakeMs: msOf(update.bake),
  })
}

/**
 * Returns the slots of the system disks, which an update replaces. The disk with a container's changes is replaced
 * together with its image. The changes of a system container count as data, unless the template says otherwise.
 */
export function systemSlots(written: FleetKeys['vm']['disks'], spec: NewSpec): number[] {
  const slots = written.flatMap(({ replace, sidecar }, slot) =>
    replace === true || sidecar !== undefined ? [slot] : [],
  )
  if (!isContainer(spec)) return slots
  const added = lacksChangesDisk(written) ? 1 : 0
  const isReplaced = written[0]?.replace ?? spec.container?.system !== true
  return [
    ...(isReplaced ? [IMAGE_SLOT, CHANGES_SLOT] : []),
    ...slots.map((slot) => slot + added).filter((slot) => slot > CHANGES_SLOT),
  ]
}

export const sealedSpec = ({ cloudInit, ...spec }: NewSpec, sealed: string | undefined): NewSpec => ({
  ...spec,
  ...(cloudInit && { cloudInit: { ...cloudInit, userData: withSealed(cloudInit.userData, sealed) } }),
})

const imageNamesIn = ({ disks }: NewSpec): string[] => [...new Set(disks.flatMap(({ image }) => image ?? []))]

/** Returns the cells of a row, with defaults in place of empty cells. */
export function withDefaults(defaults: unknown, cells: Values): Values {
  const others = Object.entries(isMap(defaults) ? defaults : {}).map(([column, value]) => [
    columnKey(column),
    String(value),
  ])
  return Object.fromEntries([
    ...others,
    ...Object.entries(cells).filter(([, value]) => value !== ''),
  ]) as Values
}

/**
 * Returns a schema that renders a fleet's template for one row of its table of sites. The schema ignores the key
 * `sites`.
 */
export const renderer = (cells: Values): z.ZodType<Rendered> =>
  withCells(cells, fleetKeys).transform((keys, context) => completed(keys, cells, refuser(context)))

/** Fills in the placeholders before `keys` checks the template. A cell gets the type that its key has in `types`. */
export const withCells = <S extends z.ZodType>(cells: Values, keys: S, types: z.ZodType = keys) =>
  z.preprocess((template, context) => {
    if (!isMap(template)) return template
    const { sites: _, ...rest } = template
    const values = withDefaults(rest['defaults'], cells)
    const refuse: Refuse = (path, why, kind = 'of-text') => refuser(context)(path, why, kind)
    return filled(rest, [], { cells, values, types, secrets: rest['secrets'], refuse })
  }, keys)

export const refuser =
  (context: z.RefinementCtx): Refuse =>
  (path, message, kind) =>
    context.addIssue({ code: 'custom', path: [...path], message, params: { kind } })

export function timeZoneOf(defaults: unknown, cells: Values, refuse: Refuse): string | undefined {
  const timeZone = withDefaults(defaults, cells)['timezone'] || undefined
  if (timeZone !== undefined && !isTimeZone(timeZone))
    refuse(['defaults', 'timezone'], 'must be a time zone: Europe/Berlin')
  return timeZone
}

function completed(keys: FleetKeys, cells: Values, refuse: Refuse): Rendered {
  const { count, defaults, fleet, project, update, vm } = keys
  const disks = vm.disks.map(({ replace: _replace, ...disk }) => disk)
  const spec = checkValue(writtenSpec, { ...vm, name: fleet, ...inProject(project), disks })
  if ('why' in spec) {
    refuse(['vm', ...spec.path], spec.why, spec.kind)
    return z.NEVER
  }
  if (isOfProgram(spec.value))
    refuse(
      ['vm', 'runtime'],
      'a rollout goes back by snapshots, which the workloads of a driver program lack',
    )
  const timeZone = timeZoneOf(defaults, cells, refuse)
  for (const [at, check] of update.checks.entries()) {
    const why = whyUnreachable(check, vm.nics)
    if (why !== undefined) refuse(['update', 'checks', at], why)
  }
  for (const [at, { replace, volume }] of vm.disks.entries())
    if (replace === true && volume !== undefined)
      refuse(['vm', 'disks', at, 'replace'], 'a volume keeps its data')
  for (const [at, card] of vm.nics.entries())
    for (const key of ['address', 'address6', 'mac'] as const)
      if (count.max > 1 && card[key] !== undefined)
        refuse(['vm', 'nics', at, key], `${count.max} VMs cannot share it: leave it out, or set count to 1`)
  // The guest's kernel takes the last disk slot, because a template's disks get slots by position and a later revision
  // of the fleet may add disks.
  return { ...keys, spec: withKernel(spec.value, { slot: DISKS_MAX - 1 }), timeZone }
}

type Scope = {
  readonly cells: Values
  readonly values: Values
  readonly types: z.ZodType
  readonly secrets: unknown
  readonly refuse: Refuse
}

/** The keys of a fleet's template that refuse placeholders. A rule applies if both the key and its text match. */
const FIXED: readonly (readonly [key: RegExp, text: RegExp, why: string])[] = [
  [
    /^(fleet|project|defaults|escrow|update\.(waves|maxFailed))\b|\.\d+\.replace$/,
    /^/,
    'is the same for all sites, and takes no placeholder',
  ],
  [
    /^(update|vm\.health)\.checks\.|\.\d+\.check$/,
    /^(?!(tcp|http):)/,
    'a shell would parse the value: put it into a file with write_files, and let the command read that',
  ],
]

/**
 * Fills in the placeholders of a value, recursively. Returns `undefined` for a placeholder whose value is empty, so
 * that its key or list item is left out.
 */
function filled(value: unknown, path: Path, scope: Scope): unknown {
  if (path.at(-1) === 'exec' && Array.isArray(value) && hasPlaceholder(scriptOfCommand(value)))
    scope.refuse(path, 'a shell would parse the value: pass it as an argument after the script')
  if (path.join('.') === 'vm.container' && hasPlaceholder(scriptOfContainer(value)))
    scope.refuse(
      path,
      'a shell would parse the value: put it into `env`, and let the script read the variable',
    )
  if (Array.isArray(value))
    return value.map((item, at) => filled(item, [...path, at], scope)).filter((item) => item !== undefined)
  if (isMap(value)) {
    const entries = Object.entries(value).map(([key, item]) => [key, filled(item, [...path, key], scope)])
    return Object.fromEntries(entries.filter(([, item]) => item !== undefined))
  }
  if (typeof value !== 'string') return value
  const key = path.join('.')
  const refuse = (why: string, kind?: MistakeKind): string => (scope.refuse(path, why, kind), value)
  const isUserData = key === 'vm.cloudInit.userData'
  const fill = (text: string): string => filledText(text, scope, isUserData, refuse)
  if (isUserData) return filledUserData(value, { fill, refuse })
  if (namesIn(value, 'secret').length > 0)
    return refuse('every peer may read this key: a secret belongs in vm.cloudInit.userData')
  if (key.startsWith('vm.cloudInit.')) return filledYaml(value, { fill, refuse })
  if (!hasPlaceholder(value)) return fill(value)
  const fixed = FIXED.find(([keys, text]) => keys.test(key) && text.test(value))
  return fixed === undefined ? typed(fill(value), schemaAt(scope.types, path)) : refuse(fixed[2])
}

const scriptOfContainer = (keys: unknown): unknown =>
  scriptOfCommand(['entrypoint', 'command'].flatMap((key) => valueAt(keys, [key]) ?? []))

function filledText(
  text: string,
  { cells, secrets, values }: Scope,
  hasSecrets: boolean,
  refuse: (why: string, kind?: MistakeKind) => string,
): string {
  /** The pieces of the result: plain text at even indexes, and the placeholders of secrets at odd indexes. */
  const parts = ['']
  let copied = 0
  for (const { 0: whole, 1: escape, 2: kind, 3: name = '', 4: end, index } of text.matchAll(PLACEHOLDER)) {
    const before = (parts.pop() ?? '') + text.slice(copied, index)
    copied = index + whole.length
    const column = columnKey(name)
    if (escape !== '') parts.push(before + whole.slice(1))
    else if (end === '') return refuse(`${whole} lacks its }`)
    else if (kind === 'secret' && valueAt(secrets, [name]) === undefined)
      return refuse(`${whole} is not among the secrets`)
    else if (kind === 'secret') parts.push(before, whole, '')
    else if (Object.hasOwn(values, column)) parts.push(before + values[column])
    else if (Object.hasOwn(cells, column))
      return refuse(`${whole} is empty, and has no default`, 'empty-cell')
    else {
      const near = nearest(column, Object.keys({ ...cells, ...values }))
      return refuse(
        `${whole} has no column and no default${near === undefined ? '' : `; did you mean ${near}?`}`,
      )
    }
  }
  parts.push((parts.pop() ?? '') + text.slice(copied))
  return parts.map((part, at) => (hasSecrets && at % 2 === 0 ? escapeSecrets(part) : part)).join('')
}

/**
 * Converts a text to the type of its key. A text that cannot be converted is returned as it is, and the schema refuses
 * it.
 */
function typed(text: string, schema: ReturnType<typeof schemaAt>): unknown {
  const type = schema?._zod.def.type
  // At most two decimals are accepted, because 1.000 may mean a thousand.
  if ((type === 'number' || type === 'literal') && /^-?\d+([.,]\d\d?)?$/.test(text))
    return Number(text.replace(',', '.'))
  if (type === 'boolean' && /^(true|yes|on|1)$/i.test(text)) return true
  if (type === 'boolean' && /^(false|no|off|0)$/i.test(text)) return false
  return text === '' ? undefined : text
}

/** Translates a template's locked keys to their names in a stored spec. */
export const lockedKeys = (locked: readonly string[]): string[] =>
  locked.map((key) => (key === 'memory' ? 'memoryMiB' : key))
