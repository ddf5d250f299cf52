/** The version of this copy of Godwit, from package.json. */
import about from '../../package.json' with { type: 'json' }

export const VERSION: string = about.version

/** The package for laptops (node/packaging/laptop.ts). */
export const CLIENT_PACKAGE = 'godwit-client'
export const IS_CLIENT = about.name === CLIENT_PACKAGE
