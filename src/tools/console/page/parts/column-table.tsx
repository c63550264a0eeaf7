/**
 * A table described by its columns. It draws the first rows and counts the rest.
 */
import type { ComponentChildren, JSX } from 'preact'
import { More, rowsMax } from './rows.tsx'

/** `classes`: `num` aligns digits, `w` hides it on a phone, `acts` is for buttons, which are never hidden. The first column names the row. */
export type Column<Row> = readonly [
  title: string,
  cell: (row: Row) => ComponentChildren,
  classes?: string,
]

export function ColumnTable<Row>(props: {
  readonly label: string
  readonly rows: readonly Row[]
  readonly columns: readonly Column<Row>[]
  keyOf(row: Row): string
  classOf?(row: Row): string
}): JSX.Element {
  const { label, rows, columns, keyOf, classOf } = props
  return (
    <>
      <table class="columns" aria-label={label}>
        <thead>
          <tr>
            {columns.map(([title, , classes]) => (
              <th key={title} scope="col" class={classes}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, rowsMax).map((row) => (
            <tr key={keyOf(row)} data-row={keyOf(row)} class={classOf?.(row)}>
              {columns.map(([title, cell, classes], index) =>
                index === 0 ? (
                  <th key={title} scope="row" class={classes}>
                    {cell(row)}
                  </th>
                ) : (
                  <td key={title} class={classes}>
                    {cell(row)}
                  </td>
                ),
              )}
            </tr>
          ))}
        </tbody>
      </table>
      <More of={rows.length} shown={rowsMax} />
    </>
  )
}
