/**
 * Tells which program in a guest reads some user data. cloud-init goes by the first line. Without a line that it knows it ignores
 * all of the text, and the guest starts with no user to log in as. So the line is added where the meaning is clear, and a text that
 * no known program reads is refused.
 */
import { WITHHELD } from './withheld-user-data.ts'

/** Matches the first lines that cloud-init knows (cloudinit/handlers/__init__.py), in upper or lower case. */
const KNOWN = /^\s*(#include|#!|#cloud-config|#part-handler|#cloud-boothook|#upstart-job|## template: jinja)/i
/** Matches MIME user data, which may hold several parts, each with its own type. */
const MIME = /^mime-version:/im
const HEADER = '#cloud-config\n'
/** Matches common cloud-config keys. Most cloud-config files have at least one of them. */
const KEYS =
  /^(users|user|password|chpasswd|ssh_authorized_keys|ssh_pwauth|packages|package_update|package_upgrade|runcmd|bootcmd|write_files|hostname|fqdn|manage_etc_hosts|timezone|locale|growpart|apt|mounts|disk_setup|fs_setup|ntp|final_message|power_state|ca_certs|keyboard|swap)\s*:/m
/** Matches the YAML from which `butane` makes the JSON of Ignition. No guest reads it. */
const BUTANE = /^variant:[ \t]*["']?(fcos|flatcar|openshift|r4e|fiot)\b/m

/** Other programs that read the file `user-data` of a NoCloud seed. Their texts are passed on as they are. */
const READERS = {
  Talos: (text: string) => /^(version|apiVersion):[ \t]*["']?v1alpha1\b/m.test(text),
  Ignition: isIgnition,
  'cloudbase-init': (text: string) =>
    /^(#ps1(_sysnative|_x86)?|rem\s+cmd)\s|^\s*<(powershell|script)>/.test(text),
} as const

/** User data that was accepted. `reader` names the program that reads it, unless that is cloud-init. */
type Read = { readonly text: string; readonly reader?: keyof typeof READERS }

/** Returns the user data in a form that the guest understands, or why the guest would ignore it. */
export function userDataFor(written: string): Read | { readonly why: string } {
  const text = written.replace(/^\uFEFF/, '')
  if (text.includes('\0')) return { why: 'holds zero bytes: save it as UTF-8 text' }
  if (text.trim() === '' || text === WITHHELD) return { text }
  if (KNOWN.test(text) || MIME.test(text.slice(0, 4096)))
    // A script gets Unix line endings, or the guest would look for an interpreter named `sh\r`.
    return { text: /^\s*#!/.test(text) ? text.replaceAll(text.includes('\n') ? '\r\n' : '\r', '\n') : text }
  const reader = (Object.keys(READERS) as (keyof typeof READERS)[]).find((each) => READERS[each](text))
  if (reader !== undefined) return { text, reader }
  if (BUTANE.test(text))
    return { why: 'Ignition does not read Butane: give the JSON that `butane` makes of it' }
  const misspelt = /^[ \t]*#[ \t]+cloud-?[ \t]?config[ \t]*$/im.exec(text)
  if (misspelt !== null || KEYS.test(text)) return { text: HEADER + text }
  return {
    why:
      'cloud-init ignores it: begin it with the line #cloud-config, or #!/bin/sh for a script. ' +
      'For another program in the guest use --raw-user-data FILE',
  }
}

function isIgnition(text: string): boolean {
  try {
    return typeof (JSON.parse(text) as { ignition?: { version?: unknown } }).ignition?.version === 'string'
  } catch {
    return false
  }
}
