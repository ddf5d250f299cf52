/** Recognizes files of other programs that are given as a VM spec, and says how to create their VM in Godwit. */

const IMPORT = '`godwit vm import FILE` makes a VM of it'
const FLAGS =
  'import its disk with `godwit image import NAME FILE`, then `godwit vm create NAME --image NAME`'

/** The known file formats, each with its advice. The first pattern that matches wins. */
const FORMS: readonly (readonly [pattern: RegExp, what: string, next: string])[] = [
  [/^\s*(<\?xml[^>]*>\s*)?(<!--(?:(?!-->)[\s\S])*-->\s*)*<domain[\s>]/, 'a libvirt domain', IMPORT],
  [
    /^\s*(<\?xml[^>]*>\s*)?(<!--(?:(?!-->)[\s\S])*-->\s*)*<(\w+:)?Envelope[\s>]/,
    'an OVF description',
    IMPORT,
  ],
  [/^\s*<(!doctype|html|\?xml)/i, 'a web page or XML', 'a spec is YAML or JSON'],
  [/^\s*(```|~~~)/, 'a code block of Markdown', 'remove its first and last line'],
  [/^#cloud-config/, 'cloud-init user data', '`godwit vm create NAME --image IMAGE --user-data FILE`'],
  [/^(scsi|virtio|ide|sata|net)\d+: ?\S+[:=]/m, 'the configuration of a Proxmox VM', IMPORT],
  [/^\.encoding ?=|^virtualHW\.version ?=/m, 'the configuration of a VMware VM', FLAGS],
  [
    // A VM spec can have `services` too, so a file with `disks` does not match.
    /^(?![\s\S]*(?<![^\r\n])["']?disks["']? *:)(?:[\s\S]*\n)?services:[ \t]*(#.*)?(\r|\n|$)/,
    'a Compose file',
    '`godwit import FILE` prints specs for it',
  ],
  [
    /^(?=[\s\S]*\nkind: ?\w)(?:[\s\S]*\n)?apiVersion: ?\S/,
    'a Kubernetes manifest',
    'docs/reference/vm-spec.md has the keys of a VM',
  ],
  [
    /^(job|variable|resource) "/m,
    'HCL, for Nomad or Terraform',
    'docs/reference/vm-spec.md has the keys of a VM',
  ],
  [
    /^(?=[\s\S]*\n(devices|profiles|ephemeral):)(?:[\s\S]*\n)?(architecture|profiles|config):/,
    'an instance of Incus or LXD',
    FLAGS,
  ],
]

/** Returns an error message if the text is a file of another program, or undefined if it may be a spec. */
export function foreignFile(text: string): string | undefined {
  const found = FORMS.find(([pattern]) => pattern.test(text))
  return found && `this is ${found[1]}, not a VM spec: ${found[2]}`
}
