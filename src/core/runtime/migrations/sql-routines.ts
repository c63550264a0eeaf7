/**
 * Stored functions and procedures. Unlike tables they have no history: a file in a folder `routines` holds their current
 * text, and the build appends a digest of that text to each name. So a routine that exists is up to date, and installing
 * one never disturbs a process of another release.
 */

export interface Routine {
  readonly kind: 'function' | 'procedure'
  /** The name in the source, such as `holdfast_lease_renew`. */
  readonly sourceName: string
  /** The name in the database, such as `holdfast_lease_renew_5f0c2a91`. */
  readonly name: string
  /** Creates the routine. */
  readonly statement: string
}

/** The name in the database for each name in the source. */
export type InstalledNames = ReadonlyMap<string, string>

export const installedNames = (routines: readonly Routine[]): InstalledNames =>
  new Map(routines.map(({ sourceName, name }) => [sourceName, name]))

/** Rewrites the calls in a statement. It scans the text, so keep the result of a frequent one. */
export const withInstalledNames = (text: string, names: InstalledNames): string =>
  text.replace(/\bholdfast_\w+(?=\()/g, (name) => names.get(name) ?? name)
