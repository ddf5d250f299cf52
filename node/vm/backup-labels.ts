/** The prefixes of a volume's and an image's name where commands take or show the name of a backup's VM, as in `volume:data`. */
export const VOLUME_PREFIX = 'volume:'
export const IMAGE_PREFIX = 'image:'
