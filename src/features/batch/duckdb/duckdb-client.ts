/**
 * The part of `@duckdb/node-api` that the driver uses. The package is never imported.
 */

/** What `DuckDBInstance.create()` of `@duckdb/node-api` returns. */
export interface DuckdbInstance {
  connect(): Promise<DuckdbConnection>
}

export interface DuckdbConnection {
  /** The percentage is -1 while there is no estimate. */
  readonly progress: { readonly percentage: number }
  prepare(sql: string): Promise<DuckdbStatement>
  interrupt(): void
  /** Also destroys its prepared statements. */
  closeSync(): void
}

/** Parameters are numbered from 1. */
export interface DuckdbStatement {
  readonly parameterCount: number
  parameterName(index: number): string
  bindNull(index: number): void
  bindBoolean(index: number, value: boolean): void
  bindInteger(index: number, value: number): void
  bindBigInt(index: number, value: bigint): void
  bindHugeInt(index: number, value: bigint): void
  bindDouble(index: number, value: number): void
  bindVarchar(index: number, value: string): void
  bindBlob(index: number, value: Uint8Array): void
  bindList(index: number, value: unknown, type?: unknown): void
  bindValue(index: number, value: unknown, type: unknown): void
  run(): Promise<DuckdbResult>
  stream(): Promise<DuckdbResult>
}

export interface DuckdbResult {
  columnNames(): string[]
  columnTypes(): DuckdbType[]
  /** At most 2,048 rows. */
  fetchChunk(): Promise<DuckdbChunk | null>
  /** Since DuckDB 2.0. */
  closeSync?(): void
}

export interface DuckdbChunk {
  readonly rowCount: number
  getColumnValues(column: number): unknown[]
}

export interface DuckdbType {
  readonly typeId: number
}
