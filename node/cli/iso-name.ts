/** Names the image of an ISO file, for `--cdrom` and for an upload in the web console. */

const SUFFIX = '.iso'

/** The name always ends with `.iso`, so that the file does not become a new version of a disk's image. */
export function imageNameOf(path: string, lengthMax: number): string {
  const stem = (path.toLowerCase().split(/[/\\]/).findLast(Boolean) ?? '')
    .replace(/\.iso$/, '')
    .replaceAll(/[^a-z0-9._]+/g, '-')
    .replace(/^[._-]+/, '')
  return (stem.slice(0, lengthMax - SUFFIX.length) || 'cdrom') + SUFFIX
}
