/** An isolated clone gets nothing that its host or site has under a name. */
import test from 'ava'
import { foldersOf } from '../../../node/vm/host-offers.ts'
import { copiedSpec } from '../../../node/vm/spec/copied-spec.ts'
import { changesFor } from '../../../node/vm/disk-slots.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { storedSpec } from '../../../node/vm/spec/spec.ts'

const FOREIGN = 'f'.repeat(64)
const OWN = { image: 'a'.repeat(64), bytes: 2048 }

const isolated = (spec: object) => copiedSpec(storedSpec.parse({ name: 'app', ...spec }), 'clone', true)

const STACK = {
  runtime: 'container',
  disks: [{ image: 'app' }, { sizeMiB: 32 }, { image: 'helper', sidecar: 'helper' }],
  container: {
    mounts: [
      { path: '/data', folder: 'office' },
      { path: '/etc/app.conf', folder: 'office', subpath: 'office/app.conf' },
      { path: '/etc/motd', text: 'hello' },
    ],
  },
  sidecars: { helper: { mounts: [{ path: '/in', folder: 'office', subpath: 'office', readOnly: true }] } },
}

test('the folders of a container and of its sidecars become empty folders in memory', (t) => {
  const clone = isolated(STACK)
  t.deepEqual(foldersOf(clone), [])
  t.deepEqual(clone.container?.mounts, [
    { path: '/data', tmpfs: true },
    { path: '/etc/motd', text: 'hello' },
  ])
  t.deepEqual(clone.sidecars, { helper: { mounts: [{ path: '/in', tmpfs: true }] } })
  t.true(vmSpec.safeParse(clone).success)
})

test('no name of a host or a site is left in the spec', (t) => {
  const clone = isolated({
    ...STACK,
    disks: [...STACK.disks, { volume: 'office', mount: '/v', sizeMiB: 1 }],
    removedDisks: [{ volume: 'office', slot: 5, sizeMiB: 1 }],
    nics: [
      { kind: 'bridge', bridge: 'office' },
      { kind: 'network', network: 'office' },
      { forwards: ['22:22'] },
    ],
    devices: ['office'],
    tags: ['office'],
    services: ['office'],
    dependsOn: ['office'],
    settings: { existing: 'office' },
    cloudInit: { userData: '#godwit-sealed office' },
    placement: { together: [{ group: 'office' }] },
    failover: 'automatic',
    protect: { replicas: ['office'], backups: [{ to: '/office', via: 'office', every: '1d' }] },
  })
  t.notRegex(JSON.stringify(clone), /office/)
  t.like(clone, { name: 'clone', failover: 'manual', autostart: false })
  t.deepEqual([clone.nics, clone.protect], [[], {}])
})

test('its start fetches no image that its recovery point lacks', (t) => {
  const disks = [{ image: 'own' }, { image: 'disc', media: 'cdrom', source: { image: FOREIGN, bytes: 2048 } }]
  t.like(changesFor([OWN, OWN], storedSpec.parse({ name: 'app', disks })), [{ image: FOREIGN }])
  t.deepEqual(changesFor([OWN, OWN], isolated({ disks })), [])
})

test('a forged point starts no workload of a driver program', (t) => {
  t.throws(() => isolated({ runtime: 'podman' }), { message: /podman cannot be isolated/ })
})

test('an ordinary clone gets no folder', (t) => {
  t.deepEqual(foldersOf(copiedSpec(storedSpec.parse({ name: 'app', ...STACK }), 'clone', false)), [])
})
