/**
 * Transaction control inside work that Holdfast commits. A helper's own `BEGIN` … `COMMIT` would end the outer transaction,
 * so it becomes a savepoint. Pure: it rewrites SQL text.
 *
 *     the work runs                      the server gets
 *     BEGIN                              SAVEPOINT holdfast_nested_1
 *     COMMIT, after that BEGIN           RELEASE SAVEPOINT holdfast_nested_1
 *     ROLLBACK, after that BEGIN         ROLLBACK TO SAVEPOINT holdfast_nested_1
 *     COMMIT without a BEGIN             a no-op; Holdfast commits when the work ends
 *     ROLLBACK without a BEGIN           a no-op; `isRolledBack` then prevents the commit
 *     CREATE TABLE … on MySQL            nothing: it would commit implicitly, so `rewrite` throws
 *
 * The patterns are matched against the code of one statement, from which the lexer has removed comments and quoted text. Only
 * `plainPattern` sees the raw text. A statement that no pattern matches is sent unchanged, like the work's own savepoints.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import {
  type SqlToken,
  splitSql,
  sqlCode,
  sqlTokens,
} from '../../../core/runtime/text/sql-lexer.ts'

export interface TransactionControl {
  /**
   * The text to run instead. It is the same string unless it controls a transaction.
   * @throws {InvalidArgumentError} the statement would commit a part of the work.
   */
  rewrite(sql: string): string
  /** Whether `rewrite` has to see this text each time it runs. */
  concerns(sql: string): boolean
  /** The work ran `ROLLBACK` without a `BEGIN` of its own, so nothing of it may commit. */
  readonly isRolledBack: boolean
}

type Verb = 'begin' | 'commit' | 'rollback' | 'implicit-commit'

interface Statement {
  readonly text: string
  readonly verb: Verb | undefined
}

/** The start of a trigger, routine or block, which has statements and an `END` of its own. */
const opensBody: Readonly<Record<SqlDialect, RegExp>> = {
  postgres:
    /^create\s+(?:or\s+replace\s+)?(?:function|procedure)\b.*\bbegin\s+atomic\b(?!\s+end$)/is,
  mysql: /^begin\s+not\s+atomic\b(?!\s+end$)/i,
  sqlite: /^create\s+(?:temp\s+|temporary\s+)?trigger\b/i,
}

/** One ordinary statement, which is nearly every text. */
const plainPattern = /^\s*(?:select|insert|update|delete|with)\b[^;]*$/i
const beginPattern =
  /^(?:begin|start\s+transaction)(?:[\s,]+(?:work|transaction|deferred|immediate|exclusive|isolation|level|serializable|repeatable|read|committed|uncommitted|write|only|not|deferrable|with|consistent|snapshot))*$/i
const endPattern =
  /^(commit|end|rollback|abort)(?:\s+(?:work|transaction))?(?:\s+and(?:\s+no)?\s+chain)?(?:(?:\s+no)?\s+release)?$/i
/**
 * What the manuals of MariaDB and MySQL list under "implicit commit", with synonyms and other statements that the servers treat
 * alike. `UNLOCK TABLES` commits only after `LOCK TABLES`, and `LOAD DATA` only on NDB.
 */
const mysqlCommits = [
  /alter|rename|truncate|grant|revoke|flush|lock|install|uninstall|import|clone|backup/,
  /check|optimize|repair|cache|load\s+index|analyze\s+(?:local\s+|no_write_to_binlog\s+)?tables?/,
  /change|start|stop|shutdown|restart|reset(?!\s+persist\b)|xa(?!\s+recover\b)/,
  /(?:create|drop)(?!\s+(?:(?:or\s+replace\s+)?temporary|prepare)\b)/,
  /create\s+(?:or\s+replace\s+)?temporary\s+sequence/,
  /set\s+resource\s+group|set\b(?:.*,)?\s*(?:password(?=\s*(?::?=|for\b|to\b))|default\s+role)/,
]
const commitsImplicitly: Readonly<Record<SqlDialect, RegExp | undefined>> = {
  postgres: /^prepare\s+transaction\b(?!\s*(?:\(|as\b))/i,
  mysql: new RegExp(`^(?:${mysqlCommits.map(({ source }) => source).join('|')})\\b`, 'is'),
  sqlite: undefined,
}
/** Turning `autocommit` on commits the transaction. Any value but a literal `0`, `off` or `false` may turn it on. */
const enablesAutocommit =
  /(?:^set|,)\s*(?:(?:session|local)\b\s*|@@(?:(?:session|local)\s*\.\s*)?)?autocommit\s*:?=(?!\s*(?:0|off|false)\s*(?:,|$))/i
/** MariaDB's `SET STATEMENT x = 1 FOR …` runs the statement after this prefix, so that statement is the one to classify. */
const setStatement = /^set\s+statement\b.*?\bfor\b\s*/is

/** The one for Postgres is empty, because after an error in the transaction Postgres would refuse even a `SELECT 1`. */
const noOpSql: Readonly<Record<SqlDialect, string>> = {
  postgres: '/* deferred */',
  mysql: 'DO 0',
  sqlite: 'SELECT 1',
}

export function transactionControl(dialect: SqlDialect): TransactionControl {
  /** How many of the work's own `BEGIN`s are open. */
  let depth = 0
  let isRolledBack = false

  function rewriteStatement({ text, verb }: Statement): string {
    if (verb === undefined) return text
    if (verb === 'begin') return `SAVEPOINT holdfast_nested_${++depth}`
    if (depth > 0) {
      const action = verb === 'commit' ? 'RELEASE' : 'ROLLBACK TO'
      return `${action} SAVEPOINT holdfast_nested_${depth--}`
    }
    // The work has no `BEGIN` open, so this `COMMIT` or `ROLLBACK` means the outer transaction. It is deferred until the work
    // ends.
    isRolledBack ||= verb === 'rollback'
    return noOpSql[dialect]
  }

  return {
    get isRolledBack() {
      return isRolledBack
    },
    concerns: (sql) => findControlStatements(dialect, sql) !== undefined,
    rewrite(sql) {
      const statements = findControlStatements(dialect, sql)
      if (statements === undefined) return sql
      const refused = statements.find(({ verb }) => verb === 'implicit-commit')
      if (refused === undefined) return statements.map(rewriteStatement).join(';')
      const words = sqlCode(refused.text, dialect).trim().split(/\s+/, 2).join(' ')
      throw new InvalidArgumentError(
        `the work ran "${words} …", which would commit a part of its transaction; run that statement outside the transaction`,
      )
    },
  }
}

/** Whether the text runs statements on MySQL that it does not show. Holdfast's own procedures leave a caller's transaction open. */
export const runsHiddenStatements = (sql: string): boolean =>
  !plainPattern.test(sql) &&
  /\b(?:call\b(?!\s+holdfast_)|execute\b|not\s+atomic\b|end\s+(?:if|case|loop|while|repeat|for)\s*(?:;|$))/i.test(
    sqlCode(sql, 'mysql'),
  )

export function rolledBackByWork(): InvalidArgumentError {
  return new InvalidArgumentError(
    'the work ran ROLLBACK without a BEGIN of its own, so nothing was committed; to roll back, throw or return a refusal',
  )
}

/** The statements of the text, if one of them controls a transaction. */
function findControlStatements(dialect: SqlDialect, sql: string): readonly Statement[] | undefined {
  if (plainPattern.test(sql)) return undefined
  // The split at `;` also cuts the body of a trigger or routine apart. Its closing `END` must not be taken for a `COMMIT`, so
  // nothing up to and including that `END` gets a verb.
  let isInBody = false
  const statements = splitSql(sql, dialect, ';').map(({ text, code }): Statement => {
    const words = dialect === 'mysql' ? mysqlWords(text, code) : code.trim()
    const verb = isInBody ? undefined : parseVerb(dialect, words)
    isInBody = isInBody ? !/^end$/i.test(words) : opensBody[dialect].test(words)
    return { text, verb }
  })
  return statements.some(({ verb }) => verb !== undefined) ? statements : undefined
}

/**
 * The code of a statement. In `SET`, a variable and its value may be quoted, as in ``SET `autocommit` = 'OFF'``. Those two
 * words are therefore unquoted, and any other quoted text becomes white space.
 */
function mysqlWords(text: string, code: string): string {
  if (!/^\s*set\b/i.test(code)) return code.trim()
  const unquote = ({ kind, text }: SqlToken): string =>
    kind === 'code' ? text : ` ${/^['"`](autocommit|off).$/i.exec(text)?.[1] ?? ''} `
  let words = sqlTokens(text, 'mysql').map(unquote).join('').replace(/@@\s+/g, '@@').trim()
  while (setStatement.test(words)) words = words.replace(setStatement, '')
  return words
}

function parseVerb(dialect: SqlDialect, words: string): Verb | undefined {
  // SQLite accepts a name for the transaction, and ignores it.
  const unnamed =
    dialect === 'sqlite' ? words.replace(/\btransaction\s+(?!to$)\S+$/i, 'transaction') : words
  if (beginPattern.test(unnamed)) return 'begin'
  const end = endPattern.exec(unnamed)?.[1]?.toLowerCase()
  // `END` is a synonym of `COMMIT` only in Postgres and SQLite. In MySQL it closes a block.
  if (end === 'end' && dialect === 'mysql') return undefined
  if (end !== undefined) return end === 'commit' || end === 'end' ? 'commit' : 'rollback'
  if (dialect === 'mysql' && /^set\b/i.test(words) && enablesAutocommit.test(words))
    return 'implicit-commit'
  return commitsImplicitly[dialect]?.test(words) ? 'implicit-commit' : undefined
}
