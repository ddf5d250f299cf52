/** The numbers of the system calls that the Perl scripts of the drivers make or filter. */

/** The numbers on x64 and on arm64, which lacks the older calls. */
const NUMBERS: Readonly<Record<string, readonly [x64: number, arm64?: number]>> = {
  chmod: [90],
  creat: [85],
  dup3: [292, 24],
  fchmod: [91, 52],
  fchmodat: [268, 53],
  fchmodat2: [452, 452],
  fsync: [74, 82],
  mknod: [133],
  mknodat: [259, 33],
  mount: [165, 40],
  mount_setattr: [442, 442],
  move_mount: [429, 429],
  open: [2],
  open_tree: [428, 428],
  openat: [257, 56],
  openat2: [437, 437],
  prctl: [157, 167],
  recvmsg: [47, 212],
  setfsgid: [123, 152],
  setfsuid: [122, 151],
  setns: [308, 268],
  syncfs: [306, 267],
  umount2: [166, 39],
  unshare: [272, 97],
}

/** @param arch The architecture, as `process.arch` names it. An unknown one has no calls. */
export const systemCalls = (arch: string): Map<string, number> =>
  new Map(
    Object.entries(NUMBERS).flatMap(([name, numbers]) => {
      const number = numbers[['x64', 'arm64'].indexOf(arch)]
      return number === undefined ? [] : [[name, number] as const]
    }),
  )
