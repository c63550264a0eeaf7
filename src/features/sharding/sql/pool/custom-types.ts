/**
 * Enums and the types of extensions have another OID in each Postgres database, but a caller registers its parsers under the OIDs
 * that the pool's catalog shows. Such columns therefore arrive unparsed, and are matched to their parser by the type's name.
 */
import { OutcomeUnknownError } from '../../../../core/errors/errors.ts'
import type { PoolSession, Send, SqlRequest, SqlResult } from './types.ts'

export interface TypeParsers {
  getTypeParser(oid: number, format?: string): (value: never) => unknown
}

interface Field {
  readonly name: string
  readonly format: string
  dataTypeID: number
  dataTypeName?: string | undefined
}

interface PgResult {
  readonly fields: readonly Field[]
  readonly rows: Record<string | number, unknown>[]
}

/** FirstNormalObjectId of Postgres. */
const firstCustomOid = 16_384
const unparsed = (value: unknown) => value
const asText = { rowMode: 'array', types: { getTypeParser: () => unparsed } }
const namesByConnection = new WeakMap<object, Map<number, string | undefined>>()

const resultsOf = (result: SqlResult) => [result].flat() as PgResult[]
const isCustom = ({ dataTypeID }: Field): boolean => dataTypeID >= firstCustomOid

async function lookUp(send: Send, text: string, value: unknown): Promise<string | undefined> {
  try {
    const { rows } = (await send({ text, values: [value], options: asText })) as PgResult
    return rows[0]?.[0] as string | undefined
  } catch (cause) {
    throw new OutcomeUnknownError('the statement ran, but a type of its result could not be read', {
      cause,
    })
  }
}

/** Names the custom types of a result. It asks each connection once for each type. */
export async function nameCustomTypes(
  connection: { query(statement: object): Promise<SqlResult> },
  result: SqlResult,
): Promise<SqlResult> {
  const send: Send = ({ text, values, options }) => connection.query({ ...options, text, values })
  for (const field of resultsOf(result).flatMap(({ fields }) => fields.filter(isCustom))) {
    const names = namesByConnection.get(connection) ?? new Map()
    namesByConnection.set(connection, names)
    const oid = field.dataTypeID
    if (!names.has(oid)) names.set(oid, await lookUp(send, 'SELECT format_type($1, NULL)', oid))
    field.dataTypeName = names.get(oid)
  }
  return result
}

/** @param oids caches the OIDs of the pool's catalog. */
export async function executeWithParsers(
  session: PoolSession,
  request: SqlRequest,
  parsers: TypeParsers,
  oids: Map<string, number>,
): Promise<SqlResult> {
  const types: TypeParsers = {
    getTypeParser: (oid, format) =>
      oid < firstCustomOid ? parsers.getTypeParser(oid, format) : unparsed,
  }
  const result = await session.execute({
    ...request,
    options: { ...request.options, types, namesTypes: true },
  })

  async function catalogOid({ dataTypeID, dataTypeName }: Field): Promise<number> {
    // A type that was dropped and created again has a new key.
    const key = `${dataTypeID} ${dataTypeName}`
    if (dataTypeName && !oids.has(key)) {
      const text = 'SELECT oid FROM pg_catalog.pg_type WHERE oid = to_regtype($1)'
      oids.set(
        key,
        Number((await lookUp((next) => session.execute(next), text, dataTypeName)) ?? dataTypeID),
      )
    }
    return oids.get(key) ?? dataTypeID
  }

  for (const { fields, rows } of resultsOf(result)) {
    if (!fields.some(isCustom)) continue
    // In a row object, the last column of a name hides the others.
    const columns = new Map(
      fields.map((field, at) => [Array.isArray(rows[0]) ? at : field.name, field]),
    )
    for (const [column, field] of columns) {
      if (!isCustom(field)) continue
      field.dataTypeID = await catalogOid(field)
      const parse = parsers.getTypeParser(field.dataTypeID, field.format)
      for (const row of rows) if (row[column] !== null) row[column] = parse(row[column] as never)
    }
  }
  return result
}
