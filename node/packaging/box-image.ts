/**
 * `npm run box-image`: builds a disk image from which any number of boxes boot and join their mesh. box/system.sh installs the system,
 * this file adds the owner's SSH keys and repository, and box/disk.sh writes the disk.
 */
import { spawnSync } from 'node:child_process'
import { lstatSync, mkdirSync, mkdtempSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { PROJECT } from './project.ts'
import {
  existingFile,
  readPackages,
  refuse,
  requirePrograms,
  runScript,
  SYSTEM_PATH,
  typedPath,
} from './script.ts'

const USAGE = `usage: npm run box-image -- [--ssh-key FILE] [--repository FOLDER] [--include PACKAGE]... [--to FILE] [PACKAGE.deb]

  --ssh-key FILE        public SSH keys that may log in as root (default: the box has no SSH server)
  --repository FOLDER   a folder from \`npm run repository\`, from whose address the box gets later versions
  --include PACKAGE     a further package of Debian, such as nut
  --to FILE             the image (default: dist/godwit-box.img)
  PACKAGE.deb           Godwit's package (default: the newest for amd64 in dist/)`

const PROGRAMS = {
  mmdebstrap: 'mmdebstrap',
  sfdisk: 'fdisk',
  'mkfs.ext4': 'e2fsprogs',
  'mkfs.vfat': 'dosfstools',
  mcopy: 'mtools',
}
/** The time limit of each step. It is enough to download Debian's packages at 1 Mbit/s. */
const STEP_MS = 2 * 3_600_000
/** Matches a line of authorized_keys, which may begin with options. */
const PUBLIC_KEY = /(^|\s)(ssh|ecdsa|sk)-\S+ AAAA[\w+/]{60,}=*(\s|$)/

runScript('box-image', USAGE, () => {
  const { values, positionals } = parseArgs({
    options: {
      'ssh-key': { type: 'string' },
      repository: { type: 'string' },
      include: { type: 'string', multiple: true, default: [] },
      to: { type: 'string' },
    },
    allowPositionals: true,
  })
  const image = typedPath(values.to ?? join(PROJECT, 'dist/godwit-box.img'))
  if (lstatSync(image, { throwIfNoEntry: false })?.isFile() === false)
    refuse(
      `${image} is not a regular file; build the image as a file, and write that file to the disk with dd`,
    )
  const packages = [...values.include]
  const files = new Map<string, string>()
  if (values['ssh-key'] !== undefined) {
    files.set('root/.ssh/authorized_keys', readPublicKeys(typedPath(values['ssh-key'])))
    packages.push('openssh-server')
  }
  if (values.repository !== undefined) {
    const sources = existingFile(join(typedPath(values.repository), 'godwit.sources'))
    files.set('etc/apt/sources.list.d/godwit.sources', readFileSync(sources, 'utf8'))
  }
  const godwit = readPackages(positionals).findLast(({ arch }) => arch === 'amd64')
  if (godwit === undefined) refuse('the image needs a package for amd64; run `npm run package -- amd64`')
  if (process.arch !== 'x64' || process.getuid?.() !== 0)
    refuse('build the image as root on an amd64 machine')
  requirePrograms(PROGRAMS)

  build(image, [godwit.file, ...packages], files)
  console.log(
    `${image} has Godwit ${godwit.version}, and takes ${(statSync(image).size / 1024 ** 3).toFixed(1)} GiB`,
  )
})

/** The check keeps a private key out of the image, and a typing error from locking the owner out of every box. */
function readPublicKeys(file: string): string {
  const lines = readFileSync(existingFile(file), 'utf8').split(/\r?\n/)
  const keys = lines.filter((line) => !/^\s*(#|$)/.test(line))
  if (keys.length === 0 || !keys.every((line) => PUBLIC_KEY.test(line)))
    refuse(`${file} must contain only public SSH keys, as ~/.ssh/id_ed25519.pub does`)
  return `${keys.join('\n')}\n`
}

/** @param files The content of further files of the system, by their paths below its root. */
function build(image: string, packages: readonly string[], files: ReadonlyMap<string, string>): void {
  mkdirSync(dirname(image), { recursive: true })
  const work = mkdtempSync(`${image}.part-`)
  const root = join(work, 'root')
  // Ctrl-C ends the running step, and this process stays to delete the folder.
  process.on('SIGINT', () => {})
  try {
    runStep('system.sh', root, ...packages)
    for (const [path, content] of files) {
      mkdirSync(dirname(join(root, path)), { recursive: true })
      writeFileSync(join(root, path), content)
    }
    runStep('disk.sh', root, join(work, 'image'), work)
    renameSync(join(work, 'image'), image)
  } finally {
    spawnSync('rm', ['-rf', '--one-file-system', work])
  }
}

function runStep(script: string, ...args: string[]): void {
  const { error, status } = spawnSync(join(import.meta.dirname, 'box', script), args, {
    env: { ...process.env, PATH: SYSTEM_PATH },
    stdio: ['ignore', 'inherit', 'inherit'],
    timeout: STEP_MS,
  })
  if (status !== 0)
    throw new Error(`${script} failed, so no image was written: ${error?.message ?? 'see its output above'}`)
}
