/** SQL for tests that reach the tables and functions without the driver. */

import { withInstalledNames } from '../../../src/core/runtime/migrations/sql-routines.ts'
import { schemaStatements } from '../../../src/core/runtime/migrations/sql-statements.ts'
import { routineNames } from '../../../src/drivers/postgres/connection/statements.ts'
import { postgresStoreSchema } from '../../../src/drivers/postgres/server/schema.ts'

/** Creates the schema `stores`. */
export const storeScript: string = schemaStatements(postgresStoreSchema, 'postgres').join(';')

/** Gives the functions in a statement their installed names. */
export const installed = (text: string): string => withInstalledNames(text, routineNames)
