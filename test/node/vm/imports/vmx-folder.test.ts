/** Folders of ESXi and Workstation, with disks that qemu-img has written in their formats. */
import { execFileSync } from 'node:child_process'
import {
  createReadStream,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openSource } from '../../../../node/cli/imports/recognition.ts'
import { vmxIn } from '../../../../node/cli/imports/vmx-folder.ts'
import { WorkFiles } from '../../../../node/cli/imports/work-files.ts'
import { specFor } from '../../../../node/vm/imports/foreign-vm.ts'
import { ByteStream } from '../../../../storage/files/import/byte-stream.ts'

const VMX = `.encoding = "UTF-8"
config.version = "8"
virtualHW.version = "19"
displayName = "Till |22A|22"
guestOS = "windows2019srv-64"
firmware = "efi"
numvcpus = "2"
memSize = "2048"
uuid.bios = "56 4d 01 02 03 04 05 06-07 08 09 0a 0b 0c 0d 0e"
scsi0.present = "TRUE"
scsi0.virtualDev = "pvscsi"
scsi0:0.present = "TRUE"
scsi0:0.fileName = "/vmfs/volumes/store/till/disk.vmdk"
scsi0:1.present = "FALSE"
scsi0:1.fileName = "old.vmdk"
sata0:0.present = "TRUE"
sata0:0.deviceType = "atapi-cdrom"
ethernet0.present = "TRUE"
ethernet0.virtualDev = "vmxnet3"
ethernet0.networkName = "VM Network"
ethernet0.generatedAddress = "00:0c:29:01:02:03"
pciPassthru0.present = "TRUE"
`
const DATA = Buffer.alloc(1024 ** 2, 'a disk ')

function folderWith(t: ExecutionContext, subformat: string, vmx = VMX) {
  const cwd = mkdtempSync(join(tmpdir(), 'godwit-vmx-'))
  const work = new WorkFiles(cwd)
  t.teardown(() => work.close().then(() => rmSync(cwd, { recursive: true })))
  const run = (line: string): unknown => execFileSync('sh', ['-ec', line], { cwd, stdio: 'pipe' })
  writeFileSync(join(cwd, 'till.vmx'), vmx)
  writeFileSync(join(cwd, 'data'), DATA)
  run(`qemu-img convert -f raw -O vmdk -o subformat=${subformat} data disk.vmdk`)
  const open = async () => {
    const file = (await vmxIn(cwd)) ?? ''
    return openSource(new ByteStream(createReadStream(file)), { file, folders: [] }, work)
  }
  const content = async (): Promise<Buffer> => {
    const source = await open()
    const [path] = (await source.read()).values()
    run(`qemu-img convert -f ${source.vm.disks[0]?.format} -O raw ${path} read`)
    return readFileSync(join(cwd, 'read'))
  }
  return { content, open, run, path: (name: string) => join(cwd, name) }
}

test('a VM keeps its hardware, whatever the letter case and line ends of its file', async (t) => {
  for (const text of [VMX, VMX.replaceAll(/^\S+/gm, (key) => key.toUpperCase()).replaceAll('\n', '\r\n')]) {
    const { vm } = await folderWith(t, 'monolithicFlat', text).open()
    const { left, spec } = specFor(vm, {
      keys: {},
      links: new Map([['VM Network', { kind: 'lan' }]]),
      takenImages: new Set(),
    })
    t.like(spec, {
      name: 'till-a',
      cpus: 2,
      memoryMiB: 2_048,
      os: 'windows',
      firmware: 'uefi',
      uuid: '02014d56-0403-0605-0708-090a0b0c0d0e',
      disks: [{ bus: 'sata' }],
      nics: [{ kind: 'lan', mac: '00:0c:29:01:02:03', model: 'e1000e' }],
    })
    t.is(left.map(({ key }) => key).join(' '), 'nvram scsi0:0 ethernet0 pcipassthru0')
  }
})

for (const subformat of ['monolithicFlat', 'monolithicSparse', 'twoGbMaxExtentSparse'])
  test(`a ${subformat} disk is read whole, also with a snapshot`, async (t) => {
    const { content, run } = folderWith(t, subformat)
    t.true((await content()).equals(DATA))
    run(
      `mv disk.vmdk base.vmdk; qemu-img create -f vmdk -b base.vmdk -F vmdk disk.vmdk; qemu-io -c 'write -P 7 0 512' disk.vmdk`,
    )
    t.true((await content()).equals(Buffer.from(DATA).fill(7, 0, 512)))
  })

test('a disk that is incomplete, or leads out of its folder, is refused', async (t) => {
  const { open, path } = folderWith(t, 'monolithicFlat')
  const descriptor = readFileSync(path('disk.vmdk'), 'latin1')
  const refused = (message: RegExp) => t.throwsAsync(open, { message })
  truncateSync(path('disk-flat.vmdk'), 512)
  await refused(/disk-flat.vmdk is cut short/)
  rmSync(path('disk-flat.vmdk'))
  await refused(/it lacks disk-flat.vmdk/)
  symlinkSync(path('data'), path('disk-flat.vmdk'))
  await refused(/is a link/)
  writeFileSync(path('disk.vmdk'), descriptor.replace('disk-flat.vmdk', path('data')))
  await refused(/in another folder/)
})
