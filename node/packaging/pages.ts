/** Supplies the finished web pages, which the bundle and the packages contain in place of the modules that build them. */
import { buildConsole } from './console.ts'
import { pageHtml } from '../endpoints/status/page-html.ts'

export const PAGE_SOURCES =
  'node/{endpoints/status/{*.css,page-builder.ts,page/*},base/phrases.ts,console/{model,page}/**/*.*,packaging/console.ts}'

/** The text of each module, by its path without the extension, which differs between a checkout and a package. */
export const BUILT_PAGES: Readonly<Record<string, () => string>> = {
  'node/endpoints/status/page-html': () => `export const pageHtml = () => ${JSON.stringify(pageHtml())}\n`,
  'node/console/ui-files': () => `export const uiFiles = () => (${JSON.stringify(buildConsole())})\n`,
}
