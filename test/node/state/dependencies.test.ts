/** A rename in the site's state machine: all specs or none, and nothing below its feature level. */
import test from 'ava'
import { dependenciesOf } from '../../../node/state/dependencies.ts'
import { applySite, siteCommand, type SiteCommand } from '../../../node/state/site-machine.ts'
import { emptySite, type SiteState } from '../../../node/state/site.ts'
import { levelOf, RENAMED_DEPENDENCIES } from '../../../protocols/features.ts'
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'

const m = `01J${'0'.repeat(23)}`
const vm = (n: number): string => `harbour1-01J${String(n).padStart(23, '0')}`
const host = 'anna11111111111111'
const other = 'bob11111111111111'
const spec = (more: object = {}): string =>
  JSON.stringify({ cpus: 1, memoryMiB: 64, disks: [], labels: {}, ...more })
const WEB = spec({ dependsOn: ['db'] })
const rename: SiteCommand = { kind: 'vm-spec', vm: vm(1), name: 'database', spec: spec(), dependents: true }

function site(web = WEB): SiteState {
  const state = emptySite()
  const capacity = { cpus: 8, memoryMiB: 1024, diskBytes: 2 ** 30, driver: 'tcg', labels: {} }
  applySite(state, { kind: 'host-commit', id: host, name: 'anna', ...capacity })
  const placed = { kind: 'vm-create', host, wanted: 'running' } as const
  applySite(state, { ...placed, disks: [], vm: vm(1), name: 'db', spec: spec() })
  applySite(state, { ...placed, disks: [], vm: vm(2), name: 'web', spec: web })
  return state
}

test('a rename that cannot reach a dependent changes nothing', (t) => {
  const arriving = site()
  applySite(arriving, { kind: 'reserve', m, vm: vm(3), name: 'app', spec: WEB, host, epoch: [0, 1, 0, 1] })
  const padding = 'x'.repeat(SPEC_BYTES_MAX - spec({ dependsOn: ['db'], padding: '' }).length)
  const cases = { BUSY: arriving, FRAME_TOO_LARGE: site(spec({ dependsOn: ['db'], padding })) }
  for (const [code, state] of Object.entries(cases)) {
    const before = structuredClone(state)
    t.like(applySite(state, rename), { failure: { code } })
    t.deepEqual(state, before)
  }
})

test('a move that began before a rename does not carry the old name away', (t) => {
  const state = site()
  t.true(applySite(state, rename).ok)
  const web = state.vms[vm(2)]
  if (web === undefined) return t.fail('web was not created')
  t.deepEqual(dependenciesOf(web), ['database'])
  const { epoch, wanted } = web
  const mark = { kind: 'vm-move', m, vm: vm(2), to: 'hill1111', host: other, epoch, wanted } as const
  t.like(applySite(state, { ...mark, spec: WEB }), { failure: { code: 'MOVE_REFUSED' } })
  t.true(applySite(state, mark).ok)
})

test('a group with an older member refuses a rename with dependents', (t) => {
  t.is(levelOf(siteCommand, siteCommand.encode(rename)), RENAMED_DEPENDENCIES)
})
