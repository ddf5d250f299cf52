/**
 * Runs first when npm prepares Godwit from a git URL. With --global, npm prepares its temporary clone as if the clone
 * were to be installed globally: it links the clone, which it later deletes, and installs no dependencies for it. So
 * this script replaces the link with a folder, and installs the dependencies.
 */
import { spawnSync } from 'node:child_process'
import { lstatSync, mkdirSync, realpathSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const { npm_config_global: isGlobal, npm_config_global_prefix: prefix = '', ...env } = process.env
if (isGlobal === 'true') {
  const link = join(prefix, 'lib/node_modules/godwit')
  if (isLinkToHere(link)) {
    rmSync(link)
    // npm unpacks the package into this folder afterwards.
    mkdirSync(link)
  }
  const install = [
    'install',
    '--no-global',
    '--ignore-scripts',
    '--include=dev',
    '--include=optional',
    '--no-audit',
    '--no-fund',
  ]
  const { status } = spawnSync('npm', install, { env, stdio: 'inherit' })
  process.exitCode = status ?? 1
}

function isLinkToHere(path) {
  try {
    return lstatSync(path).isSymbolicLink() && realpathSync(path) === realpathSync('.')
  } catch {
    return false
  }
}
