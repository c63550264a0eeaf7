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
        <TableHead headings={columns.map(([title, , classes]) => [title, classes] as const)} />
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

/** A title, alone or with the classes of a `Column`. */
type Heading = string | readonly [title: ComponentChildren, classes: string | undefined]

/** Also for a table that draws its own rows, because they have attributes or paging that `ColumnTable` lacks. */
export function TableHead({ headings }: { readonly headings: readonly Heading[] }): JSX.Element {
  const cells = headings.map((heading, index) => {
    const [title, classes] = typeof heading === 'string' ? [heading] : heading
    return (
      <th key={index} scope="col" class={classes}>
        {title}
      </th>
    )
  })
  return (
    <thead>
      <tr>{cells}</tr>
    </thead>
  )
}
