/** Recognises the ways in which other programs name a folder of another machine, which Godwit must not take for a local one. */

const REMOTE_FORMS = [
  // A colon before the first slash ends a host or a scheme, as it does for scp, rsync and restic: `nas:backups`,
  // `sftp:…`, `smb://…`. A time of day in a file's name, as in `log-2026-12-24T08:00`, does not.
  /^(?![^/:]*(?:^|[T_ -])\d\d:\d\d(?!\d))[^/:]+:/,
  // A share of Windows is `//nas/share` or `\\nas\share`, of which a shell leaves `\nasshare`.
  /^(\/\/[^/]|\\)/,
]

export const looksRemote = (typed: string): boolean =>
  REMOTE_FORMS.some((form) => form.test(typed.trimStart()))

/**
 * Returns the refusal of a path that names another machine. It does not quote a URL, which may hold a password.
 * @param local The local path that the text would resolve to, with which existing data there stays in reach.
 */
export function remotePathRefusal(typed: string, local: string): { why: string; next: string } {
  const mount = 'mount the share on this host, and name its folder'
  if (/:.*@|:\/\//.test(typed)) return { why: 'a URL of this kind is no folder of this host', next: mount }
  return {
    why: `${typed} names another machine, to which Godwit does not connect`,
    next: `${mount}; if you mean the local path, write ${local}`,
  }
}
