/** An ISO file is refused if it is shorter than its own tables say. */
import test, { type ExecutionContext } from 'ava'
import { isoFault, needsIsoHead } from '../../storage/images/iso-size.ts'
import { installerIso } from '../guest/installer-iso.ts'

const MIB = 1024 ** 2
const BLOCK = 2048

function endsAt(t: ExecutionContext, change: (iso: Buffer) => void, bytes: number): void {
  const iso = installerIso()
  change(iso)
  t.is(isoFault(iso, bytes), undefined)
  t.is(isoFault(iso, bytes + MIB), undefined)
  t.regex(isoFault(iso, bytes - 1) ?? '', new RegExp(`cut short.* of ${bytes} bytes`))
}

const mbr = (first: number, sectors: number) => (iso: Buffer) => {
  iso.writeUInt16LE(0xaa55, 510)
  iso.writeUInt32LE(first, 454)
  iso.writeUInt32LE(sectors, 458)
}

function gpt(iso: Buffer): void {
  iso.write('EFI PART', 512)
  iso.writeUInt32LE(2, 584)
  iso.writeUInt32LE(2048, 1024 + 32)
  iso.writeUInt32LE(4095, 1024 + 40)
}

function udf(iso: Buffer): void {
  iso.fill(0).write('\0NSR02', 17 * BLOCK)
  iso.writeUInt16LE(2, 256 * BLOCK)
  iso.writeUInt32LE(257, 256 * BLOCK + 20)
  iso.writeUInt16LE(5, 259 * BLOCK)
  iso.writeUInt32LE(512, 259 * BLOCK + 188)
  iso.writeUInt32LE(1024, 259 * BLOCK + 192)
}

test('a plain ISO ends with its volume', endsAt, () => {}, MIB)
test('a hybrid ISO may lack its padding', endsAt, mbr(0, 4096), MIB)
test('a hybrid ISO needs a partition that its MBR appends', endsAt, mbr(2048, 2048), 2 * MIB)
test('a hybrid ISO needs a partition that its GPT appends', endsAt, gpt, 2 * MIB)
test('a UDF image ends with its partition', endsAt, udf, 3 * MIB)

test('a disk is no ISO, and only UDF needs more than the start of a download', (t) => {
  t.is(isoFault(Buffer.alloc(100), 100), undefined)
  const iso = installerIso()
  t.false(needsIsoHead(iso, 2 * MIB))
  udf(iso)
  t.true(needsIsoHead(iso, 2 * MIB))
})
