/*
 * A guest without an operating system. It boots in under a second, and obeys the orders of orders.h through virtio-blk.
 *
 * An order is a line of eight hexadecimal numbers on the serial port: its number, the six fields, and the sum of those seven.
 * The answer is `=NUMBER BOOT ...NUMBERS FAILED .`, where BOOT differs after each start and FAILED counts I/O errors.
 * An order with the number of the previous one is answered again, but changes nothing. A start prints `+`.
 */
#include "orders.h"
typedef unsigned short u16;
typedef unsigned char u8;

/* The boot sector loads 31 more sectors, and enters protected mode. */
__asm__(".section .boot,\"ax\"\n.code16\n"
        "cli; xor %ax,%ax; mov %ax,%ds; mov %ax,%ss; mov $0x7c00,%sp; sti\n"
        "mov $packet,%si; mov $0x42,%ah; int $0x13; cli\n"
        "in $0x92,%al; or $2,%al; out %al,$0x92\n"
        "lgdt gdt; mov %cr0,%eax; or $1,%al; mov %eax,%cr0; ljmp $8,$flat\n"
        ".code32\n"
        "flat: mov $16,%ax; mov %ax,%ds; mov %ax,%es; mov %ax,%ss; mov $0x70000,%esp; jmp start\n"
        "packet: .word 16,31,0x7e00,0; .long 1,0\n"
        "gdt: .word 23; .long gdt; .word 0; .quad 0x00cf9a000000ffff, 0x00cf92000000ffff\n"
        ".org 510; .word 0xaa55\n"
        /* Every interrupt leads to `woken`, which returns from `nap` with interrupts off. */
        ".text\n"
        "nap: sti; hlt; cli; ret\n"
        "woken: add $12,%esp; ret\n");
void nap(void), woken(void);

static inline void outb(u16 port, u8 value) { __asm__ volatile("outb %0,%1" ::"a"(value), "Nd"(port)); }
static inline void outw(u16 port, u16 value) { __asm__ volatile("outw %0,%1" ::"a"(value), "Nd"(port)); }
static inline void outl(u16 port, u32 value) { __asm__ volatile("outl %0,%1" ::"a"(value), "Nd"(port)); }
static inline u8 inb(u16 port) { u8 value; __asm__ volatile("inb %1,%0" : "=a"(value) : "Nd"(port)); return value; }
static inline u16 inw(u16 port) { u16 value; __asm__ volatile("inw %1,%0" : "=a"(value) : "Nd"(port)); return value; }
static inline u32 inl(u16 port) { u32 value; __asm__ volatile("inl %1,%0" : "=a"(value) : "Nd"(port)); return value; }
#define M32(address) (*(volatile u32 *)(address))
#define M16(address) (*(volatile u16 *)(address))
#define M8(address) (*(volatile u8 *)(address))
#define BARRIER __asm__ volatile("" ::: "memory")

/* The map of memory. No variable lies beside the code, because an emulator is slow to write pages that have code. */
#define RING(disk) (0x100000u + (disk) * 0x1000)
#define HEADER 0x110000u
#define STATUS (HEADER + 16)
#define RANGE (HEADER + 32)
#define STATE ((struct { u32 is_attached[DISKS], boot, previous, failed, line[8], words, balloon, given, used; } *)0x120000)
#define INTERRUPTS 0x130000u
#define BALLOON_RING 0x140000u
#define STATISTIC 0x150000u
#define DATA 0x200000u
#define REGISTERS(disk) (0xd0000000u + (disk) * 0x100000)

enum { SERIAL = 0x3f8, SERIAL_STATUS = 0x3fd, ACPI = 0x600, POWER_BUTTON = 0x100 };
enum { READ = 0, WRITE = 1, FLUSH = 4, DISCARD = 11, WRITE_ZEROES = 13 };

static u32 pci(u32 at) { outl(0xcf8, 0x80000000 | at); return inl(0xcfc); }
static void set_pci(u32 at, u32 value) { outl(0xcf8, 0x80000000 | at); outl(0xcfc, value); }

static void put(char c) {
  while (!(inb(SERIAL_STATUS) & 0x20)) {}
  outb(SERIAL, c);
}

static void await_interrupt(void) {
  nap();
  for (int disk = 0; disk < DISKS; disk++)
    if (STATE->is_attached[disk]) (void)M8(REGISTERS(disk) + 0x1000);
  outb(0xa0, 0x20);
  outb(0x20, 0x20);
}

/* Sets up the disk behind the PCI port 00:03.DISK, also one that was plugged in after the start. Returns whether there is one. */
static int attach(u32 disk) {
  if (STATE->is_attached[disk]) return 1;
  u32 port = 3 << 11 | disk << 8, r = REGISTERS(disk), ring = RING(disk);
  if (pci(port) == 0xffffffff) return 0;
  u32 device = (pci(port + 0x18) >> 8 & 255) << 16;
  if (pci(device) != 0x10421af4) return 0;
  /* The port's window of memory, and the device's registers in it. */
  set_pci(port + 0x28, 0); set_pci(port + 0x2c, 0); set_pci(port + 0x24, r | r >> 16); set_pci(port + 4, 7);
  set_pci(device + 0x20, r); set_pci(device + 0x24, 0); set_pci(device + 4, 6);
  for (u32 i = 0; i < 0x1000; i += 4) M32(ring + i) = 0;
  /* A reset, and the features: flush, discard, write zeroes, and virtio 1. */
  M8(r + 20) = 0; M8(r + 20) = 3;
  M32(r + 8) = 0; M32(r + 12) = 1 << 9 | 1 << 13 | 1 << 14; M32(r + 8) = 1; M32(r + 12) = 1; M8(r + 20) = 11;
  /* One queue of eight descriptors. */
  M16(r + 22) = 0; M16(r + 24) = 8;
  M32(r + 32) = ring; M32(r + 36) = 0; M32(r + 40) = ring + 0x400; M32(r + 44) = 0; M32(r + 48) = ring + 0x800; M32(r + 52) = 0;
  M16(r + 28) = 1; M8(r + 20) = 15;
  return STATE->is_attached[disk] = 1;
}

static void describe(u32 at, u32 address, u32 length, u32 flags, u32 next) {
  M32(at) = address;
  M32(at + 8) = length;
  M32(at + 12) = next << 16 | flags;
}

/* Makes one request, and waits for its end. */
static void request(u32 disk, u32 type, u32 sector, u32 data, u32 bytes) {
  enum { HAS_NEXT = 1, IS_FILLED = 2 };
  if (!attach(disk)) { STATE->failed++; return; }
  u32 ring = RING(disk);
  u16 index = M16(ring + 0x402) + 1;
  M32(HEADER) = type; M32(HEADER + 4) = 0; M32(HEADER + 8) = sector; M32(HEADER + 12) = 0; M8(STATUS) = 255;
  describe(ring, HEADER, 16, HAS_NEXT, bytes ? 1 : 2);
  describe(ring + 16, data, bytes, type == READ ? HAS_NEXT | IS_FILLED : HAS_NEXT, 2);
  describe(ring + 32, STATUS, 1, IS_FILLED, 0);
  BARRIER;
  M16(ring + 0x402) = index;
  M16(REGISTERS(disk) + 0x3000) = 0;
  while (M16(ring + 0x802) != index) await_interrupt();
  BARRIER;
  if (M8(STATUS)) STATE->failed++;
}

static void request_range(u32 disk, u32 type, u32 sector, u32 count, u32 flags) {
  M32(RANGE) = sector; M32(RANGE + 4) = 0; M32(RANGE + 8) = count; M32(RANGE + 12) = flags;
  request(disk, type, 0, RANGE, 16);
}

static u32 *buffer(void) { return (u32 *)DATA; }
static u32 sectors_of(u32 disk) { return attach(disk) ? M32(REGISTERS(disk) + 0x2000) : 0; }
static void read_sectors(u32 disk, u32 sector, u32 count) { request(disk, READ, sector, DATA, count * 512); }
static void write_sectors(u32 disk, u32 sector, u32 count) { request(disk, WRITE, sector, DATA, count * 512); }
static void zero_sectors(u32 disk, u32 sector, u32 count, u32 may_unmap) { request_range(disk, WRITE_ZEROES, sector, count, may_unmap); }
static void trim_sectors(u32 disk, u32 sector, u32 count) { request_range(disk, DISCARD, sector, count, 0); }
static void flush(u32 disk) { request(disk, FLUSH, 0, 0, 0); }

static void obey(u32 number, struct order order) {
  if (number != STATE->previous) {
    STATE->failed = 0;
    change(order);
    STATE->previous = number;
  }
  put('\n');
  put('=');
  put_number(number);
  put_number(STATE->boot);
  answer(order);
  put_number(STATE->failed);
  put('.');
  put('\n');
}

/* A line that has lost characters has a wrong sum, and is ignored. */
static void hear(u32 c) {
  u32 *w = STATE->line, at = STATE->words & 7;
  if (c == ' ') STATE->words++;
  else if (c != '\n') w[at] = w[at] << 4 | (c > '9' ? c - 'a' + 10 : c - '0');
  else {
    if (STATE->words == 7 && w[0] + w[1] + w[2] + w[3] + w[4] + w[5] + w[6] == w[7])
      obey(w[0], (struct order){w[1], w[2], w[3], w[4], w[5], w[6]});
    for (STATE->words = 8; STATE->words;) w[--STATE->words] = 0;
  }
}

/* Sets up the balloon at 00:07 with its queue of statistics. A drill passes only a guest that gives such a sign of life. */
static void attach_balloon(void) {
  enum { DEVICE = 7 << 11, STATISTICS = 2 };
  if (pci(DEVICE) != 0x10021af4) return;
  u32 port = STATE->balloon = pci(DEVICE + 0x10) & 0xfffc;
  /* The balloon gets ports, memory and DMA, but no interrupts. */
  set_pci(DEVICE + 4, 0x407);
  for (u32 at = BALLOON_RING; at < STATISTIC + 16; at += 4) M32(at) = 0;
  /* A reset, the feature of statistics, and their queue, whose size depends on the version of QEMU. */
  outb(port + 18, 0); outb(port + 18, 3); outl(port + 4, 1 << 1);
  outw(port + 14, STATISTICS); outl(port + 8, BALLOON_RING >> 12);
  u32 size = inw(port + 12);
  STATE->given = BALLOON_RING + 16 * size + 2;
  STATE->used = ((STATE->given + 2 * size + 4 + 0xfff) & ~0xfff) + 2;
  describe(BALLOON_RING, STATISTIC, 10, 0, 0);
  outb(port + 18, 7);
}

/* QEMU asks for statistics by returning their buffer, and the guest answers by giving the buffer back. */
static void answer_balloon(void) {
  if (!STATE->balloon || M16(STATE->used) != M16(STATE->given)) return;
  M16(STATE->given)++;
  outw(STATE->balloon + 16, 2);
}

static void power_off(void) {
  for (int disk = 0; disk < DISKS; disk++)
    if (STATE->is_attached[disk]) flush(disk);
  outw(ACPI + 4, 0x2000);
}

void start(void) {
  for (u32 i = 0; i < sizeof *STATE; i += 4) M32((u32)STATE + i) = 0;
  for (u32 i = 0; i < 256; i++) {
    M32(INTERRUPTS + i * 8) = 8 << 16 | (u32)woken;
    M32(INTERRUPTS + i * 8 + 4) = 0x8e00;
  }
  struct __attribute__((packed)) { u16 limit; u32 at; } table = {2047, INTERRUPTS};
  __asm__ volatile("lidt %0" ::"m"(table));
  __asm__ volatile("rdtsc" : "=a"(STATE->boot)::"edx");
  /* Only the timer, the serial port and the lines of PCI interrupt. */
  outb(0x21, 0xea); outb(0xa1, 0xf3);
  /* The serial port gets its highest speed, its FIFO and its interrupt. */
  outb(SERIAL + 3, 0x80); outb(SERIAL, 1); outb(SERIAL + 1, 0); outb(SERIAL + 3, 3);
  outb(SERIAL + 2, 0xc1); outb(SERIAL + 4, 11); outb(SERIAL + 1, 1);
  outw(ACPI, POWER_BUTTON); outw(ACPI + 2, POWER_BUTTON);
  attach_balloon();
  put('\n'); put('+'); put('\n');
  for (;;) {
    if (inw(ACPI) & POWER_BUTTON) power_off();
    answer_balloon();
    if (inb(SERIAL_STATUS) & 1) hear(inb(SERIAL));
    else await_interrupt();
  }
}
