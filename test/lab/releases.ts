/** Later releases of a Debian package of Godwit, good and broken. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

/** No real peer ends with it. */
export const BROKEN_EXIT = 77

const beforePeer = (code: string): string =>
  `sed -i '1a if (process.argv.includes("up")) ${code}' usr/lib/godwit/node/godwit.js`

/** What makes each release of the package, as a shell line in its unpacked tree. */
const RELEASES = {
  good: ':',
  exits: beforePeer(`process.exit(${BROKEN_EXIT})`),
  hangs: beforePeer('setTimeout(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0), 500)'),
  offline: `sed -i '/^PrivateTmp/a PrivateNetwork=yes' usr/lib/systemd/system/godwit.service`,
  /** It knows one more feature level. */
  newer: `cd usr/lib/godwit; rm godwit.bundle
    sed -i '/^export const FEATURE_LEVEL/i FEATURES.push({ level: BASELINE_LEVEL + FEATURES.length, name: "next", until: "" })' protocols/features.js
    node -e 'const p = require("./package.json"); p.featureLevel++; require("fs").writeFileSync("package.json", JSON.stringify(p))'`,
}
export type Release = keyof typeof RELEASES

/** @returns Its version, which grows with `number`. */
export async function writeRelease(
  from: string,
  to: string,
  kind: Release,
  number: number,
  packing = '-Znone',
): Promise<string> {
  const script = `dpkg-deb -R "$1" "$2.d"; (cd "$2.d"; sed -i "s/^Version: .*/&+${number}/" DEBIAN/control; ${RELEASES[kind]})
    dpkg-deb ${packing} -b "$2.d" "$2" >&2; rm -r "$2.d"; dpkg-deb -f "$2" Version`
  return (await promisify(execFile)('sh', ['-euc', script, 'sh', from, to])).stdout.trim()
}
