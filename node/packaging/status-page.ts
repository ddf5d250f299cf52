/** The bundle and the packages have the finished status page in place of the module that builds it. */
import { pageHtml } from '../endpoints/status/page-html.ts'

/** The path has no extension, which differs between a checkout and a package. */
export const PAGE_MODULE = 'node/endpoints/status/page-html'
export const PAGE_SOURCES = 'node/endpoints/status/{look.css,page/*}'

export const builtPageModule = (): string => `export const pageHtml = () => ${JSON.stringify(pageHtml())}\n`
