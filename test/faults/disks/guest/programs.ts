/** Compiles the two guests that obey orders (orders.h). Each takes gcc under a second. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const LAYOUT =
  'SECTIONS { . = 0x7c00; .all : { *(.boot) *(.text*) *(.rodata*) *(.data*) } /DISCARD/ : { *(*) } }'
const BARE = '-m32 -O2 -ffreestanding -fno-pic -fno-stack-protector -fcf-protection=none -mgeneral-regs-only'

/** @returns The first bytes of a disk that boots the guest of a VM. */
export function buildBootProgram(cwd: string): Buffer {
  writeFileSync(join(cwd, 'vm.ld'), LAYOUT)
  execFileSync('gcc', [...BARE.split(' '), '-c', join(import.meta.dirname, 'vm.c'), '-o', 'vm.o'], { cwd })
  const flags = '-m elf_i386 -T vm.ld --oformat binary --no-warn-rwx-segments -o vm.bin vm.o'
  execFileSync('ld', flags.split(' '), { cwd })
  return readFileSync(join(cwd, 'vm.bin'))
}

export function buildContainerProgram(path: string): void {
  execFileSync('gcc', ['-O2', '-static', '-s', join(import.meta.dirname, 'container.c'), '-o', path])
}
