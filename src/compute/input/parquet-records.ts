/**
 * The Parquet reader: gives the rows of the row groups that begin in a split, decoded by the user's hyparquet. One row group
 * is in memory at a time, so the writer of the file decides how much that is.
 */
import { ConfigurationError } from '../../errors.ts'
import { type Batch, damagedFile } from './bad-record.ts'
import type { ReadAt, Split } from './splits.ts'

const batchRows = 512

/** Inside `try`, so that bundlers treat the package as optional. */
async function loadHyparquet(): Promise<typeof import('hyparquet')> {
  try {
    return await import('hyparquet')
  } catch (cause) {
    throw new ConfigurationError('parquet() needs hyparquet: npm install hyparquet', { cause })
  }
}

export async function* parquetRecords(read: ReadAt, split: Split): AsyncGenerator<Batch> {
  const library = await loadHyparquet()
  const { path, sizeBytes } = split.file
  const file = {
    byteLength: sizeBytes,
    slice: async (from: number, to = sizeBytes) =>
      new Uint8Array(await read(from, to - from)).buffer,
  }
  const chosen = split.input.columns && { columns: [...split.input.columns] }
  try {
    const metadata = await library.parquetMetadataAsync(file)
    let rowEnd = 0
    for (const group of metadata.row_groups) {
      const rowStart = rowEnd
      rowEnd += Number(group.num_rows)
      const position = Math.min(
        Number(group.columns[0]?.meta_data?.data_page_offset ?? 0),
        sizeBytes - 1,
      )
      if (position < split.start || position >= split.end) continue
      const rows = await library.parquetReadObjects({ file, metadata, rowStart, rowEnd, ...chosen })
      for (let at = 0; at < rows.length; at += batchRows) yield rows.slice(at, at + batchRows)
    }
  } catch (cause) {
    throw damagedFile(path, cause)
  }
}
