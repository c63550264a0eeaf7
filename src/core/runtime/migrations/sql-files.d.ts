/** A file of SQL. The build turns it into a module; CONTRIBUTING.md has the format. */
declare module '*.sql' {
  export const statements: readonly string[]
  /** The text of a file that is sent as a whole. A file with several terminators does not export it. */
  export const script: string
  /** The only export of a file in a folder `routines`. */
  export const routines: readonly import('./sql-routines.ts').Routine[]
}
