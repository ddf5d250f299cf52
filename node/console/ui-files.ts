/** Supplies the files of the console's page. A checkout builds them here, and packages contain the result (node/packaging/pages.ts). */
export { buildConsole as uiFiles } from '../packaging/console.ts'
