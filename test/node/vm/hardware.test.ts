/** The pure rules of other hardware. test/drills/hardware.test.ts has real guests. */
import { zstdDecompressSync } from 'node:zlib'
import test from 'ava'
import { commandLine } from '../../../node/drivers/qemu/command-line.ts'
import { withoutSecureBoot, withSecureBoot } from '../../../node/drivers/qemu/firmware/secure-boot.ts'
import { withSiteArchs } from '../../../node/placement/architectures.ts'
import type { Host } from '../../../node/placement/filters.ts'
import { verdictsOn } from '../../../node/placement/place.ts'
import { changeSpec } from '../../../node/vm/spec/changed-spec.ts'
import { packState, unpackState } from '../../../node/vm/firmware-state.ts'
import { withDevicesOf } from '../../../node/vm/hardware.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { writeSpec } from '../../../node/vm/spec/stored-spec.ts'
import { machineConfig } from '../drivers/qemu/machines.ts'

const PLAIN = { name: 'till', machine: 3, disks: [{ sizeMiB: 8 }] }
const ARM = { arch: 'aarch64' }
const specWith = (keys: object) => vmSpec.parse({ ...PLAIN, ...keys })

test('hardware that every version has is stored as no key', (t) => {
  t.is(
    writeSpec(specWith({ arch: 'amd64', os: 'linux', tpm: false, secureBoot: false })),
    writeSpec(specWith({})),
  )
  t.like(specWith(ARM), { arch: 'arm64', firmware: 'uefi' })
})

test('hardware that does not go together is refused at its key', (t) => {
  const rows = {
    machine: { machine: 1, tpm: true },
    secureBoot: { secureBoot: true, firmware: 'bios' },
    firmware: { ...ARM, firmware: 'bios' },
    os: { ...ARM, os: 'windows' },
    cpuModel: { ...ARM, cpuModel: 'x86-64-v3' },
    'disks.0.bus': { ...ARM, disks: [{ sizeMiB: 8, bus: 'sata' }] },
    'nics.0.model': { ...ARM, nics: [{ model: 'e1000e' }] },
  }
  for (const [key, keys] of Object.entries(rows))
    t.is(vmSpec.safeParse({ ...PLAIN, ...keys }).error?.issues[0]?.path.join('.'), key)
  t.false(changeSpec(specWith({ firmware: 'uefi' }), ARM).ok)
  t.false(changeSpec(specWith({ machine: undefined }), { os: 'windows' }).ok)
})

test('another os leaves the devices that a VM has', (t) => {
  const { disks, nics } = withDevicesOf(specWith({ nics: [{}] }), specWith({ os: 'windows', nics: [{}, {}] }))
  t.deepEqual([disks[0]?.bus, nics[0]?.model, nics[1]?.model], ['virtio', 'virtio', undefined])
})

test('only KVM gives the features of Hyper-V, and the CPU of an arm64 host', (t) => {
  const paths = { qmp: '', console: '', screen: '', agent: '', serialLog: '', pidFile: '' }
  const line = (keys: object, accelerator: 'kvm' | 'tcg'): string =>
    commandLine({ ...machineConfig({ disks: [] }), spec: specWith(keys) }, paths, accelerator).join(' ')
  t.regex(line({ os: 'windows' }, 'kvm'), /,hv-time.*base=localtime.*usb-tablet/)
  t.notRegex(line({ os: 'windows' }, 'tcg'), /hv-/)
  t.regex(line(ARM, 'kvm'), /virt-7.2,accel=kvm,gic-version=host -cpu host /)
})

test('the state of a TPM travels behind the UEFI variables, where earlier versions skip it', (t) => {
  for (const [uefi = '', tpm = ''] of [
    ['boot', 'key'],
    ['boot', ''],
    ['', 'key'],
  ]) {
    const state = { uefi: Buffer.from(uefi), tpm: Buffer.from(tpm) }
    const packed = packState(state) as Buffer
    t.deepEqual(unpackState(packed), state)
    t.deepEqual(zstdDecompressSync(packed), state.uefi)
  }
})

/** Each variable is `NAME=DATA`, of a length that needs no padding. */
function flashWith(...variables: string[]): Buffer {
  const flash = Buffer.alloc(1_024, 0xff)
  flash.write('782cf3aa7b949a43a1802e144ec37792', 72, 'hex')
  let at = 100
  for (const text of variables) {
    const nameBytes = 2 * (text.indexOf('=') + 1)
    flash.write('aa553f', at, 'hex')
    flash.writeUInt32LE(nameBytes, at + 36)
    flash.writeUInt32LE(2 * text.length - nameBytes, at + 40)
    at += 60 + flash.write(text, at + 60, 'utf16le')
  }
  return flash
}

test('Secure Boot goes on and off, and the guest keeps its own variables', (t) => {
  const own = flashWith('Boot0001=own', 'db=own')
  const template = flashWith('PK=new', 'db=new')
  const on = withSecureBoot(own, template) as Buffer
  t.deepEqual(on.toString('utf16le').match(/\w+=\w+/g), ['Boot0001=own', 'db=own', 'PK=new'])
  t.is(withSecureBoot(on, template), on)
  t.deepEqual(withoutSecureBoot(on), own)
  t.is(withoutSecureBoot(template), template)
  for (const unfit of [Buffer.alloc(1_024), flashWith(`a=${'x'.repeat(400)}`)])
    t.is(withSecureBoot(unfit, template), undefined)
})

function host(id: string, arch: string, driver = 'kvm', hardware = ['x86-64', 'arm64', 'arm64-uefi']): Host {
  const abilities = { machines: [3], uefi: true, v2: true, bridges: [], vlans: [], arch, hardware }
  const capacity = { cpus: 2, memoryMiB: 4096, diskBytes: 1e9, driver, labels: {} }
  const committed = { cpus: 0, memoryMiB: 0, diskBytes: 0 }
  return { id, name: id, capacity, committed, vms: [], available: true, why: '', published: { abilities } }
}

const pc = host('pc', 'x86_64')
const pi = host('pi', 'aarch64')
const PLACES: [what: string, keys: object, hosts: Host[], able: string][] = [
  ['x86-64 in a mixed site', {}, [pc, pi], 'pc'],
  ['arm64 in a mixed site', ARM, [pc, pi], 'pi'],
  ['x86-64 whose own kind is away', {}, [{ ...pc, available: false }, pi], ''],
  ['x86-64 among arm64 hosts', {}, [pi, host('bare', 'aarch64', 'kvm', ['arm64'])], 'pi'],
  ['arm64 among x86-64 hosts', ARM, [pc, host('slow', 'x86_64', 'tcg')], 'slow'],
  ['arm64 with a rule', { ...ARM, placement: { require: ['arch = amd64'] } }, [pc, pi], 'pc'],
  ['a TPM', { tpm: true }, [pc, host('full', 'x86_64', 'kvm', ['x86-64', 'tpm'])], 'full'],
]
for (const [what, keys, hosts, able] of PLACES)
  test(`the hosts for ${what}`, (t) => {
    const spec = specWith(keys)
    const request = { ...spec, vm: 'till', diskBytes: 0, spec: writeSpec(spec), rules: spec.placement }
    const verdicts = verdictsOn(request, withSiteArchs(hosts)).map(({ verdict }) => verdict)
    t.is(verdicts.flatMap((each) => (each.refusal === undefined ? each.host : [])).join(), able)
  })
