/** Defines the schema of a fleet's document, after render.ts has filled the placeholders with the values of one site. */
import { z } from 'zod'
import {
  CHECK_LENGTH_MAX,
  CHECKS_MAX,
  DISKS_MAX,
  FLEET_COUNT_MAX,
  NAME_LENGTH_MAX,
  WAVES_MAX,
} from '../../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { parseHours } from '../../../../protocols/rate/schedule.ts'
import { type Checked, checkValue } from '../../../base/config/yaml.ts'
import { isMap } from '../../../base/plain-data.ts'
import { HOW_TO_CHECK, isCheck } from '../../../vm/check-text.ts'
import { parseSpan } from '../../../vm/protection/protection.ts'
import { secretSources } from '../../../vm/user-data/secret-sources.ts'
import { disk, plainName } from '../../../vm/spec/spec-devices.ts'
import { withSizeAlias } from '../../../vm/spec/spec-size.ts'
import { unplaced } from '../../../vm/spec/spec.ts'
import { withStoredKeys } from '../../../vm/spec/spec-checks.ts'

/** Normalizes a column header, so that `Time Zone`, `time_zone` and `timezone` name the same column. */
export const columnKey = (header: string): string =>
  header
    .normalize('NFKC')
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}]/gu, '')

export const msOf = (text: string): number => (/^0s?$/.test(text) ? 0 : (parseSpan(text)?.ms ?? Number.NaN))

const duration = (min: string, max: string) =>
  z
    .string()
    .refine(
      (text) => msOf(text) >= msOf(min) && msOf(text) <= msOf(max),
      `must be a duration from ${min} to ${max}, with one unit: 30s, 10m, 2h`,
    )
    .meta({ title: `${min} to ${max}` })

const hours = z
  .string()
  .max(32, { abort: true })
  .refine(
    (text) => parseHours(text)?.from !== parseHours(text)?.until,
    'must be two different times of the day: 02:00-04:00',
  )
  .meta({ title: '`02:00-04:00`' })

const vms = z.int().min(0).max(FLEET_COUNT_MAX)

const count = z.preprocess(
  (value) => {
    const number = typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value
    return isMap(value) ? value : { min: number, max: number }
  },
  z
    .strictObject({
      min: vms.describe('VMs that always run'),
      max: vms.describe('VMs that run at most'),
      cpu: z
        .string()
        .regex(/^([1-9]\d?|100) ?%$/, 'must be a share from 1% to 100%')
        .optional()
        .meta({ title: '1% to 100%', description: 'the load of their CPUs above which one more starts' }),
      hours: hours.optional().describe('outside them `min` run; within them `max`, or as `cpu` decides'),
    })
    .refine(({ max, min }) => min <= max, { path: ['max'], error: 'must be at least min' })
    .refine(
      (each) => each.min >= each.max || (each.cpu ?? each.hours) !== undefined,
      'needs cpu or hours to choose between min and max',
    ),
)

const templateDisk = withSizeAlias(
  'size',
  disk.out.omit({ mountable: true, slot: true, source: true }).extend({
    replace: z
      .boolean()
      .optional()
      .describe(
        'a system disk: it is made anew when the image or the user data changes. Other disks are kept',
      ),
  }),
)

const vm = unplaced
  .omit({
    applied: true,
    bootedFrom: true,
    name: true,
    pinnedBy: true,
    stack: true,
    pluggedCpus: true,
    pluggedMiB: true,
    project: true,
    removedDisks: true,
  })
  .extend({
    disks: z
      .array(templateDisk)
      .max(DISKS_MAX)
      .default([])
      .describe('disks, the first is booted from; at least one'),
  })

const numberOrText = z.preprocess(
  (value) => (typeof value === 'number' ? String(value) : value),
  z.string().max(128),
)

/** The keys of `update` that are the same for all sites. */
const rollout = z.object({
  waves: z
    .array(numberOrText)
    .min(1)
    .max(WAVES_MAX - 1)
    .prefault(['1', '25%', '100%'])
    .describe('the sites that have the revision after each wave: `COLUMN = VALUE`, a share, or a number'),
  maxFailed: numberOrText
    .prefault('0')
    .describe(
      'sites that may fail before the revision is withdrawn: a number, or a share of those in open waves',
    ),
})

const update = {
  ...rollout.shape,
  window: hours
    .optional()
    .describe(
      "when updates begin, in the zone of the column `timezone` or else of the site's hosts; at any time when absent",
    ),
  deadline: duration('1s', '24h').default('5m').describe('for the checks to pass after a start'),
}
const bake = duration('0s', '30d').describe('for how long they then have to hold; 5m for a fleet of hosts')

export const fleetKeys = z.strictObject({
  // The length limit leaves room for the number that is appended to the names of the fleet's VMs.
  fleet: plainName
    .max(NAME_LENGTH_MAX - `-${FLEET_COUNT_MAX}`.length)
    .describe('its name, and that of its first VM at each site'),
  project: plainName.default('default').describe('the project of its VMs'),
  defaults: z
    .record(z.string(), z.string())
    .default({})
    .describe("by column, the value of an empty cell; `''` leaves out the key that has the placeholder"),
  secrets: secretSources.default({}),
  escrow: plainName
    .optional()
    .describe('a site that can open the secrets too, and hands them to a spare that is ordered there'),
  count: count.prefault(1).describe('VMs at each site: a number, or the keys below'),
  vm: withSizeAlias('memory', vm, withStoredKeys).describe('the spec of a VM, without `name` and `project`'),
  locked: z
    .array(z.enum(['memory', ...Object.keys(vm.shape)]))
    .default([])
    .meta({ title: 'keys of `vm`', description: 'what cannot be changed at a site' }),
  update: z
    .strictObject({
      ...update,
      checks: z
        .array(z.string().max(CHECK_LENGTH_MAX).refine(isCheck, HOW_TO_CHECK))
        .max(CHECKS_MAX)
        .default([])
        .describe(
          "`tcp:PORT`, `http:PORT/PATH`, a command for the guest's shell, or `mesh`: the site reaches the mesh's leader",
        ),
      bake: bake.default('30s'),
    })
    .prefault({})
    .describe('how a revision reaches the sites'),
})
export type FleetKeys = z.output<typeof fleetKeys>

const imageName = z
  .string()
  .min(1)
  .max(2 * NAME_LENGTH_MAX + 1)

export const hostFleetKeys = fleetKeys.pick({ fleet: true, project: true, defaults: true }).extend({
  host: z
    .strictObject({
      release: z
        .union([imageName, z.strictObject({ amd64: imageName.optional(), arm64: imageName.optional() })])
        .optional()
        .meta({
          title: 'a name, or a map',
          description: "the image of Godwit's Debian package, or one each for `amd64` and `arm64`",
        }),
      config: z.record(z.string(), z.unknown()).optional().meta({
        title: 'a map',
        description:
          "keys of the [configuration](config.md), which count before those of each host's own file",
      }),
      os: numberOrText
        .refine((text) => /^\w[\w.:+-]*$/.test(text), 'must be a word or a date: 2027-01')
        .optional()
        .meta({ title: 'a word', description: 'when it changes, `upgrade.osCommand` updates the system' }),
    })
    .describe('in place of `vm`: what the hosts of each site run'),
  update: z.strictObject({ ...update, bake: bake.default('5m') }).prefault({}),
})

export const rolloutOf = (template: Readonly<Record<string, unknown>>): Outcome<z.output<typeof rollout>> =>
  outcomeOf(checkValue(rollout, template['update'] ?? {}))

/** Converts the result of validating a template to an outcome, for a template that is not read from a file. */
export const outcomeOf = <T>(checked: Checked<T>): Outcome<T> =>
  'why' in checked
    ? failed({ code: 'USAGE', why: `${checked.path.join('.')}: ${checked.why}` })
    : ok(checked.value)
