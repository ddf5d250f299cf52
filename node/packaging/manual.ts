/**
 * Copies the manual into the Debian package. The files keep their paths and stay uncompressed, so that their links work, and so that
 * a path in a message, such as docs/reference/events.md, is found below MANUAL_FOLDER.
 */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT } from './project.ts'

export const MANUAL_FOLDER = '/usr/share/doc/godwit'

const PARTS = ['docs', 'README.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'SECURITY.md', 'LICENSE']

/** @param root The root of the package's files. */
export function copyManual(root: string): void {
  for (const part of PARTS) cpSync(join(PROJECT, part), join(root, MANUAL_FOLDER, part), { recursive: true })
}
