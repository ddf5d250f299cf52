/**
 * The guest of `godwit doctor --move`: one boot sector of 16-bit x86. Nine times a second it prints a line of eight hexadecimal digits on
 * its serial port: four that it chose when it booted, and a count. Both are in its memory alone, so a guest that prints the same first
 * four on another host, and a higher count, has not booted since.
 */

/** The BIOS refuses disks smaller than a cylinder. */
const DISK_BYTES = 1024 * 1024

// prettier-ignore
const BOOT = [
  0x31, 0xc0, 0x8e, 0xd8,       // xor ax, ax; mov ds, ax
  0x0f, 0x31,                   // rdtsc
  0x66, 0xc1, 0xe0, 16,         // shl eax, 16
  0x66, 0xa3, 0x00, 0x80,       // mov [0x8000], eax
  0xfb,                         // sti
]
// prettier-ignore
const COUNT = [
  0xf4, 0xf4,                   // hlt; hlt: two ticks of the BIOS's timer
  0x66, 0xff, 0x06, 0x00, 0x80, // inc dword [0x8000]
  0x66, 0x8b, 0x1e, 0x00, 0x80, // mov ebx, [0x8000]
  0xb9, 8, 0,                   // mov cx, 8
  0xba, 0xf8, 0x03,             // mov dx, COM1
]
// prettier-ignore
const DIGIT = [
  0x66, 0xc1, 0xc3, 4,          // rol ebx, 4
  0x88, 0xd8, 0x24, 0x0f,       // mov al, bl; and al, 15
  0x3c, 10, 0x1c, 0x69, 0x2f,   // cmp al, 10; sbb al, 0x69; das: 0 to 9, or A to F
  0xee,                         // out dx, al
]
// prettier-ignore
const LINE_END = [
  0xb0, 0x0a, 0xee,             // mov al, '\n'; out dx, al
]
const LOOP = 0xe2
const JUMP = 0xeb

/** Returns `code` followed by a jump back to its beginning. */
const repeated = (code: readonly number[], jump: number): number[] => [...code, jump, 0x100 - code.length - 2]

export function tinyGuestDisk(): Buffer {
  const disk = Buffer.alloc(DISK_BYTES)
  disk.set([...BOOT, ...repeated([...COUNT, ...repeated(DIGIT, LOOP), ...LINE_END], JUMP)])
  disk.writeUInt16LE(0xaa55, 510)
  return disk
}

/** One line that the guest has printed. `boot` distinguishes one boot of the guest from another. */
export type Beat = { readonly boot: string; readonly count: number }

/** Parses the guest's newest complete line in its serial log. */
export function lastBeat(lines: readonly string[]): Beat | undefined {
  const line = lines.findLast((each) => /^[\dA-F]{8}$/.test(each))
  return line === undefined
    ? undefined
    : { boot: line.slice(0, 4), count: Number.parseInt(line.slice(4), 16) }
}
