/**
 * The tiny guest's machine code: one boot sector of 16-bit x86, written out byte by byte so that a newcomer needs no
 * assembler. It counts, every two BIOS ticks (110 ms): the new count is on its disk before it is printed on COM1, so a
 * count that anybody has seen never comes back smaller, whenever the guest is killed.
 *
 *   godwit-guest boot count=N     once, with the count its disk held
 *   godwit-guest count=N          each step
 *   godwit-guest off count=N      after ACPI's power button; then it powers off
 *   godwit-guest disk error       int 13h refused; it counts no further
 *
 * A guest that obeys reads its serial port, and suspends itself or shuts down at a byte of ORDERS. It boots when it is woken.
 * The order `write` makes it write BURST_MIB of new noise over its data, and it does not count meanwhile.
 *
 * A busy guest counts every 10 ms, and stores its count only when it is shut down. With each step it writes to the next 2 pages of its
 * memory, or with each 16th to the next 4 KiB of its disk, or to their first sector. All begin again after 16 MiB. One that commits writes
 * the next 4 KiB of its disk as fast as it can; QEMU flushes each write, because the BIOS knows no write cache.
 */
import assert from 'node:assert/strict'

/** LBA of the sector that holds the count: 1 MiB, a chunk of its own, far from code and data. */
export const COUNTER_LBA = 2048
/** Offset of the count (32 bits, little endian) in that sector, after the 8 bytes of MAGIC. */
export const COUNTER_OFFSET = 8
export const COUNTER_MAGIC = 'GODWITCT'
export const SECTOR_BYTES = 512
export const ORDERS = { sleep: 'z', off: 'o', write: 'w' } as const
/** The data of a guest's image begins here, and so does what the order `write` writes. */
export const DATA_LBA = 32_768
/** This is more than the overlay of a small disk holds before it is merged. */
export const BURST_MIB = 40

/** Where the BIOS loads the sector. */
const ORIGIN = 0x7c00
/**
 * The counter's sector is read into the page of the code and the stack. The emulator of QEMU before 9.0 can miss a write of a guest that
 * migrates, but it sees every write to a page with code. On another page the count could arrive one too low.
 */
const BUFFER = ORIGIN + SECTOR_BYTES
const COUNT = BUFFER + COUNTER_OFFSET
/** SeaBIOS puts ACPI's power management registers here, on i440fx and on q35. */
const PM1_STATUS = 0x600
const PM1_ENABLE = 0x602
const PM1_CONTROL = 0x604
const COM1 = 0x3f8
/** What the timer's clock of 1,193,182 Hz is divided by, for 100 interrupts a second. */
const TIMER_DIVISOR = 11_932
/** Sector number of what a busy guest writes: 64 MiB. */
const WRITTEN_LBA = 2 << 16
/** Selector of the segment that ends only at 4 GiB. */
const WHOLE_MEMORY = 8
/** The noise of a burst is made in this segment, and written from there 64 KiB at a time. */
const NOISE_SEGMENT = 0x1000
const NOISE_SECTORS = 128
const BURST_END_LBA = DATA_LBA + (BURST_MIB * 1024 ** 2) / SECTOR_BYTES

export type Busy = 'memory' | 'disk' | 'sectors' | 'commits'
/** Writes of each step of a guest that commits, and the steps after which it begins again. */
export const COMMITS_PER_STEP = 256
export const COMMITS_STEPS = 32

type Part = number | { label: string } | { short: string } | { near: string } | { address: string }

const label = (name: string): Part => ({ label: name })
/** The distance to a label in one signed byte, in two bytes, and a label's address. */
const short = (name: string): Part => ({ short: name })
const near = (name: string): Part => ({ near: name })
const address = (name: string): Part => ({ address: name })
const word = (value: number): Part[] => [value & 0xff, value >> 8]
const dword = (value: number): Part[] => [...word(value & 0xffff), ...word(value >>> 16)]
const text = (value: string): Part[] => [...Buffer.from(value, 'latin1'), 0]

// prettier-ignore
const TIMER: Part[][] = [
  [0xb0, 0x36, 0xe6, 0x43],                         // mov al, 0x36; out 0x43, al: timer 0, both bytes follow
  [0xb8, ...word(TIMER_DIVISOR), 0xe6, 0x40],       // mov ax, TIMER_DIVISOR; out 0x40, al
  [0x88, 0xe0, 0xe6, 0x40],                         // mov al, ah; out 0x40, al
]

/** Replaces the timer's handler of the BIOS, which has one stack for all calls, and crashes if it is entered twice. */
// prettier-ignore
const OWN_TICKS: Part[][] = [
  [0x66, 0xc7, 0x06, ...word(8 * 4), address('tick'), 0, 0], // mov dword [vector 8], 0:tick
  [0xeb, short('ticks-owned')],                     // jmp ticks-owned
  [label('tick')],
  [0x50, 0xb0, 0x20, 0xe6, 0x20, 0x58],             // push ax; mov al, 0x20; out 0x20, al: end of interrupt; pop ax
  [0x2e, 0xff, 0x06, ...word(0x046c), 0xcf],        // inc word cs:[0x46c]; iret
  [label('ticks-owned')],
]

// prettier-ignore
const STORE: Part[][] = [
  [0xb8, ...word(0x4300), 0xe8, near('disk')],      // mov ax, 0x4300 (extended write, no verify); call disk
]

// prettier-ignore
const OBEY: Part[][] = [
  [0xba, ...word(COM1 + 5), 0xec],                  // mov dx, LSR; in al, dx
  [0xa8, 0x01, 0x74, short('obeyed')],              // test al, DR; jz obeyed
  [0xba, ...word(COM1), 0xec],                      // mov dx, RBR; in al, dx
  [0x3c, ORDERS.off.charCodeAt(0), 0x74, short('off')], // cmp al, 'o'; je off
  [0x3c, ORDERS.write.charCodeAt(0), 0x0f, 0x84, near('burst')], // cmp al, 'w'; je burst
  [0x3c, ORDERS.sleep.charCodeAt(0), 0x75, short('obeyed')], // cmp al, 'z'; jne obeyed
  [0xba, ...word(PM1_CONTROL)],                     // mov dx, PM1_CONTROL
  [0xb8, ...word(0x2400), 0xef],                    // mov ax, SLP_EN | SLP_TYP 1 (S3); out dx, ax
  [label('obeyed')],
]

/** The count seeds the noise, so that each burst writes other bytes. */
// prettier-ignore
const BURST: Part[][] = [
  [label('burst'), 0x68, ...word(NOISE_SEGMENT), 0x07], // push NOISE_SEGMENT; pop es
  [0x66, 0x8b, 0x2e, ...word(COUNT)],               // mov ebp, [COUNT]
  [0xbb, address('noise-lba')],                     // mov bx, noise-lba
  [0x66, 0xc7, 0x07, ...dword(DATA_LBA)],           // mov dword [bx], DATA_LBA
  [0x31, 0xff],                                     // xor di, di
  [label('noise')],
  [0x66, 0x69, 0xed, ...dword(69_069), 0x66, 0x45], // imul ebp, ebp, 69069; inc ebp
  [0x66, 0x89, 0xe8, 0x66, 0xab],                   // mov eax, ebp; stosd
  [0x85, 0xff, 0x75, short('noise')],               // test di, di; jnz noise: di wraps at the end of the segment
  [0xb8, ...word(0x4300)],                          // mov ax, 0x4300
  [0xbe, address('noise-packet'), 0xe8, near('access')], // mov si, noise-packet; call access
  [0x66, 0x81, 0x07, ...dword(NOISE_SECTORS)],      // add dword [bx], NOISE_SECTORS
  [0x66, 0x81, 0x3f, ...dword(BURST_END_LBA)],      // cmp dword [bx], BURST_END_LBA
  [0x72, short('noise'), 0xe9, near('step')],       // jb noise; jmp step
  [label('noise-packet'), ...word(16), ...word(NOISE_SECTORS), ...word(0), ...word(NOISE_SEGMENT)],
  [label('noise-lba'), ...dword(0), ...dword(0)],
]

// prettier-ignore
const WRITE: Part[][] = [
  [0xa1, ...word(COUNT)],                         // mov ax, [COUNT]
  [0xa8, 15, 0x75, short('written-it')],          // test al, 15; jnz written-it
  [0xd1, 0xe8],                                   // shr ax, 1: 8 sectors for each 16 counts
  [0xa3, address('written-lba')],                 // mov [written-lba], ax
  [0xb8, ...word(0x4300)],                        // mov ax, 0x4300
  [0xbe, address('written'), 0xe8, near('access')], // mov si, written; call access
  [label('written-it')],
]

/** What a busy guest does with each step. */
// prettier-ignore
const WORK: Readonly<Record<Busy, Part[][]>> = {
  memory: [
    // The BIOS may have made fs end at 64 KiB again.
    [0xfa],                                         // cli
    [0x0f, 0x01, 0x16, address('segments')],        // lgdt [segments]
    [0x0f, 0x20, 0xc0, 0x0c, 0x01, 0x0f, 0x22, 0xc0], // mov eax, cr0; or al, 1; mov cr0, eax: protected mode
    [0xbb, ...word(WHOLE_MEMORY), 0x8e, 0xe3],      // mov bx, WHOLE_MEMORY; mov fs, bx
    [0x24, 0xfe, 0x0f, 0x22, 0xc0],                 // and al, ~1; mov cr0, eax: real mode, and fs keeps its end
    [0x66, 0x8b, 0x3e, ...word(COUNT)],             // mov edi, [COUNT]
    [0x66, 0xc1, 0xe7, 13],                         // shl edi, 13: 2 pages for each count
    [0x66, 0x81, 0xe7, 0, 0xe0, 0xff, 0],           // and edi, 0x00ffe000
    [0x64, 0x67, 0x66, 0xff, 0x87, 0, 0, 0, 1],     // inc dword fs:[edi + 16 MiB]
    [0x64, 0x67, 0x66, 0xff, 0x87, 0, 0x10, 0, 1],  // inc dword fs:[edi + 16 MiB + 4096]
    [0xfb],                                         // sti
  ],
  disk: WRITE,
  sectors: WRITE,
  commits: [
    [0xb9, ...word(COMMITS_PER_STEP)],              // mov cx, COMMITS_PER_STEP
    [label('commit'), 0x51],                        // push cx
    [0x83, 0x06, address('written-lba'), 8],        // add word [written-lba], 8: it wraps after 32 MiB
    [0xb8, ...word(0x4300)],                        // mov ax, 0x4300
    [0xbe, address('written'), 0xe8, near('access')], // mov si, written; call access
    [0x59, 0xe2, short('commit')],                  // pop cx; loop commit
  ],
}

// prettier-ignore
const written = (sectors: number): Part[][] => [
  [label('written'), ...word(16), ...word(sectors), ...word(BUFFER), ...word(0)],
  [label('written-lba'), ...word(0), ...word(WRITTEN_LBA >> 16), 0, 0, 0, 0],
]

// prettier-ignore
const WORK_DATA: Readonly<Record<Busy, Part[][]>> = {
  memory: [
    // The first segment is never used, so its 8 bytes have the table's length and address.
    [label('segments'), ...word(15), address('segments'), 0, 0, 0, 0],
    [0xff, 0xff, 0, 0, 0, 0x92, 0xcf, 0],           // data, from 0 to 4 GiB
  ],
  disk: written(8),
  sectors: written(1),
  commits: written(8),
}

// prettier-ignore
const code = (busy: Busy | undefined, obeys: boolean, ownsTicks: boolean, stepTicks: number): Part[][] => [
  [0xfa],                                           // cli
  [0x31, 0xc0],                                     // xor ax, ax
  [0x8e, 0xd8],                                     // mov ds, ax
  [0x8e, 0xc0],                                     // mov es, ax
  [0x8e, 0xd0],                                     // mov ss, ax
  [0xbc, ...word(ORIGIN)],                          // mov sp, ORIGIN: the stack grows down from the code
  [0xfc],                                           // cld
  [0x88, 0x16, address('drive')],                   // mov [drive], dl: what the BIOS booted from

  // COM1: 115200 baud, 8 bits, no parity, one stop bit, FIFO on.
  [0xba, ...word(COM1 + 3), 0xb0, 0x80, 0xee],      // mov dx, LCR; mov al, 0x80; out dx, al: divisor latch
  [0xba, ...word(COM1), 0xb0, 0x01, 0xee],          // mov dx, DLL; mov al, 1; out dx, al
  [0xba, ...word(COM1 + 1), 0xb0, 0x00, 0xee],      // mov dx, DLM; mov al, 0; out dx, al
  [0xba, ...word(COM1 + 3), 0xb0, 0x03, 0xee],      // mov dx, LCR; mov al, 3; out dx, al: 8N1
  [0xba, ...word(COM1 + 2), 0xb0, 0x01, 0xee],      // mov dx, FCR; mov al, 1; out dx, al

  // The power button is polled: its bit is enabled, its interrupt (IRQ 9) masked.
  [0xe4, 0xa1, 0x0c, 0x02, 0xe6, 0xa1],             // in al, 0xa1; or al, 2; out 0xa1, al
  [0xba, ...word(PM1_STATUS)],                      // mov dx, PM1_STATUS
  [0xb8, ...word(0x0100), 0xef],                    // mov ax, PWRBTN_STS; out dx, ax: writing it clears it
  [0xba, ...word(PM1_ENABLE)],                      // mov dx, PM1_ENABLE
  [0xb8, ...word(0x0100), 0xef],                    // mov ax, PWRBTN_EN; out dx, ax
  ...(busy === undefined ? [] : TIMER),
  ...(ownsTicks ? OWN_TICKS : []),
  [0xfb],                                           // sti

  [0xb4, 0x42, 0xe8, near('disk')],                 // mov ah, 0x42 (extended read); call disk
  [0xbe, address('boot'), 0xe8, near('say')],       // mov si, boot; call say

  [label('step')],
  [0x8b, 0x1e, ...word(0x046c)],                    // mov bx, [0x46c]: the BIOS's ticks at the last step
  [label('wait')],
  [0xf4],                                           // hlt: until the next interrupt, so an idle guest costs nothing
  [0xba, ...word(PM1_STATUS), 0xed],                // mov dx, PM1_STATUS; in ax, dx
  [0xf6, 0xc4, 0x01, 0x75, short('off')],           // test ah, PWRBTN_STS >> 8; jnz off
  [0xa1, ...word(0x046c), 0x29, 0xd8],              // mov ax, [0x46c]; sub ax, bx
  [0x3d, ...word(busy === undefined ? stepTicks : 1), 0x72, short('wait')], // cmp ax, stepTicks; jb wait
  [0x66, 0xff, 0x06, ...word(COUNT)],               // inc dword [COUNT]
  // A busy guest would write to the same place a hundred times a second.
  ...(busy === undefined ? STORE : []),
  [0xbe, address('nothing'), 0xe8, near('say')],    // mov si, nothing; call say
  ...(busy === undefined ? [] : WORK[busy]),
  ...(obeys ? OBEY : []),
  [0xeb, short('step')],                            // jmp step

  [label('off')],
  [0xb8, ...word(0x4300), 0xe8, near('disk')],      // mov ax, 0x4300; call disk
  [0xbe, address('off-text'), 0xe8, near('say')],   // mov si, off-text; call say
  [0xba, ...word(PM1_CONTROL)],                     // mov dx, PM1_CONTROL
  [0xb8, ...word(0x2000), 0xef],                    // mov ax, SLP_EN | SLP_TYP 0 (QEMU's S5); out dx, ax
  [label('halt')],
  [0xf4, 0xeb, short('halt')],                      // hlt; jmp halt

  // disk: reads or writes the counter's sector, as AH says.
  [label('disk')],
  [0xbe, address('packet')],                        // mov si, packet
  [label('access')],
  [0x8a, 0x16, address('drive')],                   // mov dl, [drive]
  [0xcd, 0x13, 0x72, short('broken'), 0xc3],        // int 0x13; jc broken; ret
  [label('broken')],
  [0xbe, address('error'), 0xe8, near('print')],    // mov si, error; call print
  [0xeb, short('halt')],                            // jmp halt

  // say: one line, `godwit-guest <text at si>count=N`.
  [label('say')],
  [0x56, 0xbe, address('prefix'), 0xe8, near('print')], // push si; mov si, prefix; call print
  [0x5e, 0xe8, near('print')],                      // pop si; call print
  [0xbe, address('count'), 0xe8, near('print')],    // mov si, count; call print
  [0x66, 0xa1, ...word(COUNT)],                     // mov eax, [COUNT]
  [0x66, 0xbb, 10, 0, 0, 0],                        // mov ebx, 10
  [0x31, 0xc9],                                     // xor cx, cx
  [label('divide')],
  [0x66, 0x31, 0xd2, 0x66, 0xf7, 0xf3],             // xor edx, edx; div ebx
  [0x52, 0x41],                                     // push dx; inc cx
  [0x66, 0x85, 0xc0, 0x75, short('divide')],        // test eax, eax; jnz divide
  [label('digit')],
  [0x58, 0x04, 0x30, 0xe8, near('put')],            // pop ax; add al, '0'; call put
  [0xe2, short('digit')],                           // loop digit
  [0xbe, address('end')],                           // mov si, end; falls into print

  // print: the bytes at si up to a zero.
  [label('print')],
  [0xac, 0x84, 0xc0, 0x74, short('return')],        // lodsb; test al, al; jz return
  [0xe8, near('put'), 0xeb, short('print')],        // call put; jmp print

  // put: one byte to COM1, once it takes one.
  [label('put')],
  [0x50, 0xba, ...word(COM1 + 5)],                  // push ax; mov dx, LSR
  [label('full')],
  [0xec, 0xa8, 0x20, 0x74, short('full')],          // in al, dx; test al, THRE; jz full
  [0x58, 0xba, ...word(COM1), 0xee],                // pop ax; mov dx, THR; out dx, al
  [label('return')],
  [0xc3],                                           // ret

  ...(obeys ? BURST : []),

  [label('drive'), 0],
  // The disk address packet of int 13h: its size, one sector, buffer 0000:BUFFER, LBA in 64 bits.
  [label('packet'), ...word(16), ...word(1), ...word(BUFFER), ...word(0)],
  [...word(COUNTER_LBA), 0, 0, 0, 0, 0, 0],
  ...(busy === undefined ? [] : WORK_DATA[busy]),
  [label('prefix'), ...text('godwit-guest ')],
  [label('count'), ...text('count=')],
  [label('boot'), ...text('boot ')],
  [label('off-text'), ...text('off ')],
  [label('error'), ...text('godwit-guest disk error\r\n')],
  [label('end'), ...text('\r\n').slice(0, -1), label('nothing'), 0],
]

/** The boot sector, 512 bytes with its signature; what lies behind the code is free for a partition table. */
export const bootSector = (busy?: Busy, obeys = false, ownsTicks = false, stepTicks = 2): Uint8Array =>
  assemble(code(busy, obeys, ownsTicks, stepTicks).flat())

/** The sector to which `balloonSector` passes control. */
export const SECOND_LBA = 1
/** The balloon's code stays in this segment, at the offsets at which the BIOS has loaded it. */
const RESIDENT = 0x200
/**
 * The segment of the balloon's queue of statistics: its descriptors, then the driver's ring, and on the next page the device's.
 * The queue has 128 or 1,024 descriptors, depending on the version of QEMU.
 */
const QUEUE = 0x8000
const STATISTIC = 0xa000

/**
 * Gives the tiny guest a sign of life. It sets up the balloon at PCI address 00:07, if there is one, and then starts the sector
 * SECOND_LBA. At each tick of the timer it hands the balloon's buffer of statistics back, if QEMU has asked for it.
 */
// prettier-ignore
export const balloonSector = (): Uint8Array => assemble([
  [0xfa, 0x31, 0xc0, 0x8e, 0xd8, 0x8e, 0xc0],       // cli; xor ax, ax; mov ds, ax; mov es, ax
  [0x8e, 0xd0, 0xbc, ...word(ORIGIN), 0xfc, 0x52],  // mov ss, ax; mov sp, ORIGIN; cld; push dx
  [0x68, ...word(QUEUE), 0x07, 0x31, 0xff],         // push QUEUE; pop es; xor di, di
  [0xb9, ...word(STATISTIC / 2 + 8), 0xf3, 0xab],   // mov cx, the words of the queue and the statistic; rep stosw
  [0x66, 0xb8, ...dword(0x8000_3800)],              // mov eax, the ids of device 00:07
  [0xba, ...word(0xcf8), 0x66, 0xef, 0xb2, 0xfc, 0x66, 0xed], // mov dx, 0xcf8; out dx, eax; mov dl, 0xfc; in eax, dx
  [0x66, 0x3d, ...dword(0x1002_1af4), 0x75, short('move')], // cmp eax, a virtio balloon; jne move
  [0x66, 0xb8, ...dword(0x8000_3810)],              // mov eax, its first address
  [0xb2, 0xf8, 0x66, 0xef, 0xb2, 0xfc, 0xed],       // mov dl, 0xf8; out dx, eax; mov dl, 0xfc; in ax, dx
  [0x24, 0xfc, 0x89, 0xc3],                         // and al, ~3; mov bx, ax
  [0x66, 0xb8, ...dword(0x8000_3804)],              // mov eax, its command
  [0xb2, 0xf8, 0x66, 0xef, 0xb2, 0xfc, 0xb0, 7, 0xee], // mov dl, 0xf8; out dx, eax; mov dl, 0xfc; out dx, ports, memory and DMA
  [0x8d, 0x57, 16, 0x89, 0x16, address('notify')],  // lea dx, [bx + 16]; mov [notify], dx
  [0x8d, 0x57, 18, 0xb0, 3, 0xee],                  // status: acknowledge, driver
  [0x66, 0xb8, ...dword(2)],                        // mov eax, 2: the feature of statistics, and their queue
  [0x8d, 0x57, 4, 0x66, 0xef],                      // features
  [0x8d, 0x57, 14, 0xef],                           // select the queue
  [0xb0, QUEUE >> 8, 0x8d, 0x57, 8, 0x66, 0xef],    // its page
  [0x8d, 0x57, 12, 0xed, 0xc1, 0xe0, 4],            // its size; shl ax, 4
  [0x89, 0xc7, 0xa3, address('given')],             // mov di, ax; mov [given], ax
  [0x05, ...word(0x1000), 0x25, ...word(0xf000), 0xa3, address('used')], // mov [used], the next page
  [0x26, 0x66, 0xc7, 0x06, ...word(0), ...dword(QUEUE * 16 + STATISTIC)], // the first descriptor's address
  [0x26, 0xc6, 0x06, ...word(8), 10],               // and its length: one statistic
  [0x26, 0xc6, 0x05, 1],                            // no interrupts
  [0x8d, 0x57, 18, 0xb0, 7, 0xee],                  // status: ready
  [0x66, 0xc7, 0x06, ...word(0x1c * 4), address('tick'), ...word(RESIDENT)], // mov dword [vector 0x1c], RESIDENT:tick
  [label('move'), 0x1e, 0x07, 0xbe, ...word(ORIGIN)], // push ds; pop es; mov si, ORIGIN
  [0xbf, ...word(RESIDENT * 16 + ORIGIN), 0xb9, ...word(256), 0xf3, 0xa5], // mov di, the copy; mov cx, 256; rep movsw
  [0xea, address('load'), ...word(RESIDENT)],       // jmp RESIDENT:load
  [label('load'), 0x5a, 0x0e, 0x1f, 0xfb],          // pop dx; push cs; pop ds; sti
  [0xb4, 0x42, 0xbe, address('packet'), 0xcd, 0x13], // mov ah, 0x42; mov si, packet; int 0x13
  [0xea, ...word(ORIGIN), 0, 0],                    // jmp 0:ORIGIN

  [label('tick'), 0x60, 0x1e, 0x68, ...word(QUEUE), 0x1f], // pusha; push ds; push QUEUE; pop ds
  [0x2e, 0x8b, 0x1e, address('used'), 0x8b, 0x47, 2], // mov ax, the count of buffers that the device has used
  [0x2e, 0x8b, 0x1e, address('given'), 0x3b, 0x47, 2], // cmp ax, the count of those that it has got
  [0x75, short('ticked'), 0xff, 0x47, 2],           // jne ticked; inc that count
  [0x2e, 0x8b, 0x16, address('notify'), 0xb8, ...word(2), 0xef], // mov dx, cs:[notify]; mov ax, 2; out dx, ax
  [label('ticked'), 0x1f, 0x61, 0xcf],              // pop ds; popa; iret
  [label('notify'), 0, 0, label('given'), 0, 0, label('used'), 0, 0],
  [label('packet'), ...word(16), ...word(1), ...word(ORIGIN), ...word(0), ...dword(SECOND_LBA), ...dword(0)],
].flat())

/** Another guest: prints the text at the start of its second and third disk, whichever controller they are on, then `done`, and halts. */
// prettier-ignore
export const readerSector = (): Uint8Array => assemble([
  [0x31, 0xc0, 0x8e, 0xd8, 0x8e, 0xc0],             // xor ax, ax; mov ds, ax; mov es, ax
  ...[0x81, 0x82].flatMap((drive) => [
    [0xb8, 1, 2, 0xbb, ...word(BUFFER)],            // mov ax, 0x201; mov bx, BUFFER: read one sector
    [0xb9, 1, 0, 0xba, drive, 0, 0xcd, 0x13],       // mov cx, 1; mov dx, drive; int 0x13
    [0x72, 5, 0x89, 0xde, 0xe8, near('print')],     // jc past the call; mov si, bx; call print
  ]),
  [0xbe, address('done'), 0xe8, near('print')],     // mov si, done; call print
  [0xfa, 0xf4],                                     // cli; hlt
  [label('print'), 0xac, 0x84, 0xc0, 0x75, 1, 0xc3], // lodsb; test al, al; jnz past the ret; ret
  [0xba, ...word(COM1), 0xee, 0xeb, short('print')], // mov dx, COM1; out dx, al; jmp print
  [label('done'), ...text('done\n')],
].flat())

/**
 * An installer that boots from a CD-ROM. It copies the first 512 bytes of the CD-ROM's block `block` to the boot sector of the first disk,
 * prints `godwit-installer done`, and reboots. It halts without a word if the BIOS refuses the read or the write.
 */
// prettier-ignore
export const installerSector = (block: number): Uint8Array => assemble([
  [0x31, 0xc0, 0x8e, 0xd8, 0x8e, 0xc0, 0xfc],       // xor ax, ax; mov ds, ax; mov es, ax; cld
  [0xb4, 0x42, 0xbe, address('packet')],            // mov ah, 0x42 (extended read); mov si, packet
  [0xcd, 0x13, 0x72, short('halt')],                // int 0x13; jc halt
  [0xb8, 1, 3, 0xbb, ...word(BUFFER)],              // mov ax, 0x301; mov bx, BUFFER: write one sector
  [0xb9, 1, 0, 0xba, 0x80, 0],                      // mov cx, 1; mov dx, 0x80
  [0xcd, 0x13, 0x72, short('halt')],                // int 0x13; jc halt
  [0xbe, address('done'), 0xba, ...word(COM1)],     // mov si, done; mov dx, COM1
  [label('print'), 0xac, 0xee],                     // lodsb; out dx, al
  [0x3c, 10, 0x75, short('print')],                 // cmp al, '\n'; jne print
  [0xba, ...word(0xcf9), 0xb0, 6, 0xee],            // mov dx, 0xcf9; mov al, 6; out dx, al: reset the machine
  [label('halt'), 0xfa, 0xf4],                      // cli; hlt
  [label('packet'), ...word(16), ...word(1), ...word(BUFFER), ...word(0), ...dword(block), ...dword(0)],
  [label('done'), ...text('godwit-installer done\r\n')],
].flat())

function assemble(parts: readonly Part[]): Uint8Array {
  const labels = new Map<string, number>()
  let at = ORIGIN
  for (const part of parts) {
    if (typeof part === 'object' && 'label' in part) labels.set(part.label, at)
    else at += size(part)
  }
  const sector = Buffer.alloc(SECTOR_BYTES)
  let end = 0
  for (const part of parts) end += place(sector, end, part, labels)
  assert(end <= 446, `the boot code takes ${end} bytes; a partition table begins at 446`)
  sector.writeUInt16LE(0xaa55, 510)
  return sector
}

const size = (part: Part): number => {
  if (typeof part === 'number' || 'short' in part) return 1
  return 'label' in part ? 0 : 2
}

/** Writes one part at `at`, a distance counted from the end of its instruction; returns its size. */
function place(sector: Buffer, at: number, part: Part, labels: ReadonlyMap<string, number>): number {
  const where = (name: string): number => {
    const found = labels.get(name)
    assert(found !== undefined, `no label ${name}`)
    return found
  }
  if (typeof part === 'number') sector.writeUInt8(part, at)
  else if ('short' in part) sector.writeInt8(where(part.short) - (ORIGIN + at + 1), at)
  else if ('near' in part) sector.writeInt16LE(where(part.near) - (ORIGIN + at + 2), at)
  else if ('address' in part) sector.writeUInt16LE(where(part.address), at)
  return size(part)
}
