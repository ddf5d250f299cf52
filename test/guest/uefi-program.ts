/**
 * The tiny guest for UEFI firmware: a program of 64-bit x86 that counts, prints and shuts down as boot-sector.ts does, and takes its
 * order `o`. It is /EFI/BOOT/BOOTX64.EFI of a partition that begins just before the counter's sector, so both share one disk.
 */
import { COUNTER_LBA, COUNTER_OFFSET, ORDERS, SECTOR_BYTES } from './boot-sector.ts'

const PARTITION = { lba: COUNTER_LBA - 1, sectors: 64 }
/** Sectors of the FAT12 file system. The counter's is a reserved one, and a cluster is a sector. */
const SECTOR = { table: 2, root: 3, firstCluster: 4 }
const CLUSTER = { first: 2, efi: 2, boot: 3, program: 4 }

/** What to write to a disk that has the boot sector, by offset. */
export function uefiParts(): [offset: number, bytes: Uint8Array][] {
  const entry = Buffer.alloc(16)
  entry.writeUInt8(0xef, 4)
  entry.writeUInt32LE(PARTITION.lba, 8)
  entry.writeUInt32LE(PARTITION.sectors, 12)
  const program = portableExecutable(Uint8Array.from(CODE.flat()))
  const at = (sector: number): number => (PARTITION.lba + sector) * SECTOR_BYTES
  const cluster = (number: number): number => at(SECTOR.firstCluster + number - CLUSTER.first)
  return [
    [446, entry],
    [at(0), volume()],
    [at(SECTOR.table), table(program.length / SECTOR_BYTES)],
    [at(SECTOR.root), file('EFI', CLUSTER.efi)],
    [cluster(CLUSTER.efi), file('BOOT', CLUSTER.boot)],
    [cluster(CLUSTER.boot), file('BOOTX64 EFI', CLUSTER.program, program.length)],
    [cluster(CLUSTER.program), program],
  ]
}

const dword = (value: number): number[] => [0, 8, 16, 24].map((shift) => (value >> shift) & 0xff)
const port = (number: number): number[] => [0xba, ...dword(number)] // mov edx, number

/** On the stack. */
const BUFFER = 0x100
const COUNT = BUFFER + COUNTER_OFFSET
const COM1 = 0x3f8
const PM1_STATUS = 0x600
const PM1_ENABLE = 0x602
const PM1_CONTROL = 0x604
/** Offsets of functions in the tables of UEFI. */
const HANDLE_PROTOCOL = 152
const SET_WATCHDOG = 256
const READ_BLOCKS = 24
const WRITE_BLOCKS = 32
const FLUSH_BLOCKS = 40
/** GUIDs as they lie in memory. */
const LOADED_IMAGE = 'a1311b5b6295d2118e3f00a0c969723b'
const BLOCK_IO = '215b4e965964d2118e3900a0c969723b'

/** Puts that protocol of the handle in rcx into rbx. */
// prettier-ignore
const protocol = (guid: string): number[] => [
  0x48, 0xb8, ...Buffer.from(guid.slice(0, 16), 'hex'), 0x48, 0x89, 0x44, 0x24, 0x40, // mov rax, low; mov [rsp+0x40], rax
  0x48, 0xb8, ...Buffer.from(guid.slice(16), 'hex'), 0x48, 0x89, 0x44, 0x24, 0x48,    // mov rax, high; mov [rsp+0x48], rax
  0x48, 0x8d, 0x54, 0x24, 0x40, 0x4c, 0x8d, 0x44, 0x24, 0x50, // lea rdx, [rsp+0x40]; lea r8, [rsp+0x50]
  0xff, 0x95, ...dword(HANDLE_PROTOCOL),                      // call [rbp+HANDLE_PROTOCOL]
  0x48, 0x8b, 0x5c, 0x24, 0x50,                               // mov rbx, [rsp+0x50]
]

/** Reads or writes the counter's sector. */
// prettier-ignore
const access = (call: number): number[] => [
  0x48, 0x8b, 0x43, 0x08, 0x8b, 0x10,                         // mov rax, [rbx+8]; mov edx, [rax]: the id of the medium
  0x41, 0xb8, ...dword(1), 0x41, 0xb9, ...dword(SECTOR_BYTES), // mov r8d, 1; mov r9d, SECTOR_BYTES
  0x48, 0x8d, 0x84, 0x24, ...dword(BUFFER),                   // lea rax, [rsp+BUFFER]
  0x48, 0x89, 0x44, 0x24, 0x20,                               // mov [rsp+32], rax
  0x48, 0x89, 0xd9, 0xff, 0x53, call,                         // mov rcx, rbx; call [rbx+call]
  0x48, 0x89, 0xd9, 0xff, 0x53, FLUSH_BLOCKS,                 // mov rcx, rbx; call [rbx+FLUSH_BLOCKS]
]

/** `mov al, BYTE; out dx, al` for each. */
const print = (text: string): number[] => [
  ...port(COM1),
  ...[...Buffer.from(text)].flatMap((byte) => [0xb0, byte, 0xee]),
]

// prettier-ignore
const say = (text: string): number[] => [
  ...print(`godwit-guest ${text}count=`),
  0x8b, 0x84, 0x24, ...dword(COUNT),                          // mov eax, [rsp+COUNT]
  0xbf, ...dword(10), 0x31, 0xc9,                             // mov edi, 10; xor ecx, ecx
  0x31, 0xd2, 0xf7, 0xf7, 0x52, 0xff, 0xc1,                   // divide: xor edx, edx; div edi; push rdx; inc ecx
  0x85, 0xc0, 0x75, 0xf5,                                     // test eax, eax; jnz divide
  ...port(COM1),
  0x58, 0x04, 0x30, 0xee, 0xe2, 0xfa,                         // digit: pop rax; add al, '0'; out dx, al; loop digit
  ...print('\r\n'),
]

// prettier-ignore
const STEP = [
  ...Array.from({ length: 11 }, () => 0xf4),                  // hlt: the firmware's timer ticks every 10 ms
  0xff, 0x84, 0x24, ...dword(COUNT),                          // inc dword [rsp+COUNT]
  ...access(WRITE_BLOCKS),
  ...say(''),
  0x4c, 0x89, 0xe1, 0x48, 0x8d, 0x54, 0x24, 0x58,             // mov rcx, r12; lea rdx, [rsp+0x58]
  0xc7, 0x02, ...dword(0), 0xff, 0x51, 0x08,                  // mov dword [rdx], 0; call [rcx+8]: ReadKeyStroke
  0x80, 0x7c, 0x24, 0x5a, ORDERS.off.charCodeAt(0), 0x74, 16, // cmp byte [rsp+0x5a], 'o'; je past the end of STEP
  ...port(PM1_STATUS), 0x66, 0xed, 0xf6, 0xc4, 0x01,          // in ax, dx; test ah, PWRBTN_STS >> 8
]

// prettier-ignore
const CODE = [
  [0x48, 0x81, 0xec, ...dword(0x408)],                        // sub rsp, 0x408
  [0x48, 0x8b, 0x6a, 0x60, 0x4c, 0x8b, 0x62, 0x30],           // mov rbp, [rdx+96]: boot services; mov r12, [rdx+48]: input
  protocol(LOADED_IMAGE),
  [0x48, 0x8b, 0x4b, 0x18],                                   // mov rcx, [rbx+24]: its partition
  protocol(BLOCK_IO),
  [0x31, 0xc9, 0x31, 0xd2, 0x45, 0x31, 0xc0, 0x45, 0x31, 0xc9], // xor ecx, edx, r8d and r9d with themselves
  [0xff, 0x95, ...dword(SET_WATCHDOG)],                       // call [rbp+SET_WATCHDOG]: else it resets after five minutes
  [...port(PM1_STATUS), 0xb8, ...dword(0x100), 0x66, 0xef],   // mov eax, PWRBTN_STS; out dx, ax
  [...port(PM1_ENABLE), 0x66, 0xef],                          // out dx, ax
  access(READ_BLOCKS),
  print('\r\n'),
  say('boot '),
  STEP,
  [0x0f, 0x84, ...dword(-STEP.length - 6)],                   // jz STEP
  say('off '),
  [...port(PM1_CONTROL), 0xb8, ...dword(0x2000), 0x66, 0xef], // mov eax, SLP_EN; out dx, ax
  [0xf4, 0xeb, 0xfd],                                         // hlt; jmp hlt
]

type Field = readonly [offset: number, bytes: number, value: number]

function laidOut(bytes: number, fields: readonly Field[]): Buffer {
  const buffer = Buffer.alloc(bytes)
  for (const [offset, length, value] of fields) buffer.writeUIntLE(value, offset, length)
  return buffer
}

/** PE32+ with one section, and without relocations. */
function portableExecutable(code: Uint8Array): Buffer {
  const header = 64
  const optional = 88
  const section = 328
  const page = 4_096
  const bytes = Math.ceil(code.length / SECTOR_BYTES) * SECTOR_BYTES
  // prettier-ignore
  const whole = laidOut(SECTOR_BYTES + bytes, [
    [0, 2, 0x5a4d], [60, 4, header], [header, 4, 0x4550],                       // MZ, PE
    [header + 4, 2, 0x8664], [header + 6, 2, 1],                                // x86-64, one section
    [header + 20, 2, section - optional], [header + 22, 2, 0x22],               // executable
    [optional, 2, 0x20b], [optional + 16, 4, page],                             // PE32+, entry
    [optional + 32, 4, page], [optional + 36, 4, SECTOR_BYTES],                 // alignment in memory and in the file
    [optional + 56, 4, 2 * page], [optional + 60, 4, SECTOR_BYTES],             // size of the image and of its headers
    [optional + 68, 2, 10], [optional + 108, 4, 16],                            // EFI application, empty directories
    [section + 8, 4, bytes], [section + 12, 4, page],                           // in memory
    [section + 16, 4, bytes], [section + 20, 4, SECTOR_BYTES],                  // in the file
    [section + 36, 4, 0x6000_0020],                                             // code
  ])
  whole.set(code, SECTOR_BYTES)
  return whole
}

// prettier-ignore
const volume = (): Buffer => laidOut(SECTOR_BYTES, [
  [0, 3, 0x90_3c_eb], [11, 2, SECTOR_BYTES], [13, 1, 1],                        // a jump; bytes of a sector, sectors of a cluster
  [14, 2, SECTOR.table], [16, 1, 1], [17, 2, 16],                               // reserved sectors, one table, entries of the root
  [19, 2, PARTITION.sectors], [21, 1, 0xf8], [22, 2, 1], [510, 2, 0xaa55],      // sectors, a fixed disk, sectors of the table
])

/** Twelve bits for each cluster name the next one of its file. */
function table(programClusters: number): Buffer {
  const end = 0xfff
  const chain = Array.from({ length: programClusters - 1 }, (_, at) => CLUSTER.program + at + 1)
  const next = [0xff8, end, end, end, ...chain, end]
  const pairs = next.flatMap((low, at): Field[] =>
    at % 2 === 0 ? [[(3 * at) / 2, 3, low | ((next[at + 1] ?? 0) << 12)]] : [],
  )
  return laidOut(SECTOR_BYTES, pairs)
}

/** An entry of a folder: of another folder if it has no size. */
function file(name: string, cluster: number, bytes = 0): Buffer {
  // prettier-ignore
  const entry = laidOut(32, [[11, 1, bytes === 0 ? 0x10 : 0x20], [26, 2, cluster], [28, 4, bytes]])
  entry.write(name.padEnd(11), 'latin1')
  return entry
}
