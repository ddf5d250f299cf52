/*
 * The orders that a guest obeys, in a VM (vm.c) and in a container (container.c). ../sectors.ts is the model of the same orders.
 *
 *   p  answer with the number of sectors of each disk
 *   w  write `count` sectors from `sector` on, with the stamps stamp + i * step
 *   s  make `count` writes of `step` sectors each, scattered over the first `sector` sectors
 *   z  write zeros; with step 1 the disk may unmap them
 *   t  trim
 *   f  flush
 *   h  answer with a hash of the stamps of each MiB
 *   q  answer with the stamps themselves, as runs of three numbers: first stamp, step, length
 *
 * The orders w, s, z and t end with a flush. Their capitals do not.
 */
typedef unsigned u32;

#define DISKS 8
/* Sectors of a MiB, and words of a sector. */
#define MIB 2048
#define WORDS 128
/* The stamp of a sector whose bytes follow from no stamp. */
#define GARBAGE 0xffffffffu
#define NEXT(x) (x = x * 1664525 + 1013904223, x ^ x >> 15)

struct order {
  u32 op, disk, sector, count, stamp, step;
};

/* What the including file provides. Sectors are read into `buffer` and written from it, a MiB at most. */
static u32 *buffer(void);
static u32 sectors_of(u32 disk);
static void read_sectors(u32 disk, u32 sector, u32 count);
static void write_sectors(u32 disk, u32 sector, u32 count);
static void zero_sectors(u32 disk, u32 sector, u32 count, u32 may_unmap);
static void trim_sectors(u32 disk, u32 sector, u32 count);
static void flush(u32 disk);
static void put(char c);

static void put_number(u32 value) {
  int shift = 28;
  while (shift && !(value >> shift)) shift -= 4;
  for (; shift >= 0; shift -= 4) put("0123456789abcdef"[value >> shift & 15]);
  put(' ');
}

/* Stamp 0 and stamps with the highest bit fill their sector, which compresses well. All others are the seed of noise. */
static int is_plain(u32 stamp) { return stamp == 0 || stamp >> 31; }

static void write_stamps(u32 disk, u32 sector, u32 count, u32 stamp, u32 step) {
  for (u32 n; count; sector += n, count -= n) {
    n = count < MIB ? count : MIB;
    for (u32 i = 0, *words = buffer(); i < n; i++, stamp += step, words += WORDS) {
      u32 x = words[0] = stamp;
      if (is_plain(stamp)) for (int w = 1; w < WORDS; w++) words[w] = stamp;
      else for (int w = 1; w < WORDS; w++) words[w] = NEXT(x);
    }
    write_sectors(disk, sector, n);
  }
}

/* The stamp of a sector in the buffer. Every byte is compared. */
static u32 stamp_at(u32 index) {
  u32 *words = buffer() + index * WORDS, x = words[0], wrong = 0;
  if (is_plain(x)) for (int w = 1; w < WORDS; w++) wrong |= words[w] ^ x;
  else for (int w = 1; w < WORDS; w++) wrong |= words[w] ^ NEXT(x);
  return wrong ? GARBAGE : words[0];
}

static void put_hash(u32 count) {
  u32 hash = 0;
  for (u32 i = 0; i < count; i++) hash = hash * 16777619 + stamp_at(i);
  put_number(hash);
}

static void put_runs(u32 count) {
  for (u32 i = 0, length; i < count; i += length) {
    u32 first = stamp_at(i), step = i + 1 < count && stamp_at(i + 1) == first + 1;
    for (length = 1; i + length < count && stamp_at(i + length) == first + length * step;) length++;
    put_number(first);
    put_number(step);
    put_number(length);
  }
}

/* Carries out the part of an order that changes a disk. */
static void change(struct order o) {
  u32 kind = o.op | 32;
  if (kind == 'w') write_stamps(o.disk, o.sector, o.count, o.stamp, o.step);
  if (kind == 's')
    for (u32 i = 0, x = o.stamp; i < o.count; i++) {
      u32 sector = MIB + NEXT(x) % ((o.sector - MIB) / o.step) * o.step;
      write_stamps(o.disk, sector, o.step, o.stamp + i * o.step, 1);
    }
  if (kind == 'z') zero_sectors(o.disk, o.sector, o.count, o.step);
  if (kind == 't') trim_sectors(o.disk, o.sector, o.count);
  if (o.op == 'w' || o.op == 's' || o.op == 'z' || o.op == 't' || o.op == 'f') flush(o.disk);
}

/* Prints the numbers that an order asks for. */
static void answer(struct order o) {
  if (o.op == 'p')
    for (u32 disk = 0; disk < DISKS; disk++) put_number(sectors_of(disk));
  if (o.op != 'h' && o.op != 'q') return;
  for (u32 n; o.count; o.sector += n, o.count -= n) {
    n = o.count < MIB ? o.count : MIB;
    read_sectors(o.disk, o.sector, n);
    if (o.op == 'h') put_hash(n);
    else put_runs(n);
  }
}
