/*
 * Obeys one order of orders.h in a container. The arguments are a file, which is the only disk, and the six fields of the order in
 * hexadecimal. It prints `=...NUMBERS FAILED .`, where FAILED counts I/O errors.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include "orders.h"

static u32 data[MIB * WORDS];
static u32 failed;
static int file;

static u32 *buffer(void) { return data; }
static void put(char c) { putchar(c); }
static u32 sectors_of(u32 disk) { return disk == 0 ? lseek(file, 0, SEEK_END) / 512 : 0; }
static void flush(u32 disk) { failed += fsync(file) != 0; }

/* What is read has to come from the volume, and not from the host's memory. */
static void read_sectors(u32 disk, u32 sector, u32 count) {
  posix_fadvise(file, 0, 0, POSIX_FADV_RANDOM);
  posix_fadvise(file, sector * 512L, count * 512L, POSIX_FADV_DONTNEED);
  failed += pread(file, data, count * 512, sector * 512L) != count * 512;
}

static void write_sectors(u32 disk, u32 sector, u32 count) {
  failed += pwrite(file, data, count * 512, sector * 512L) != count * 512;
}

static void trim_sectors(u32 disk, u32 sector, u32 count) {
  failed += fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, sector * 512L, count * 512L) != 0;
}

static void zero_sectors(u32 disk, u32 sector, u32 count, u32 may_unmap) {
  if (may_unmap) trim_sectors(disk, sector, count);
  else write_stamps(disk, sector, count, 0, 0);
}

int main(int count, char **words) {
  if (count != 8 || (file = open(words[1], O_RDWR)) < 0) {
    perror("obey");
    return 2;
  }
  u32 f[6];
  for (int i = 0; i < 6; i++) f[i] = strtoul(words[i + 2], NULL, 16);
  struct order order = {f[0], f[1], f[2], f[3], f[4], f[5]};
  change(order);
  put('=');
  answer(order);
  put_number(failed);
  puts(".");
  return 0;
}
