/**
 * Tables and procedures are written once, in MariaDB's syntax. This rewrites the constructs that MySQL lacks.
 *
 * The output is released SQL, which must not change: `tests/migrations/released.json` has its digests.
 */

/** Applies the rewrites that both plain statements and procedures need. */
export function toMysqlStatement(text: string): string {
  return text
    .replaceAll('utf8mb4_nopad_bin', 'utf8mb4_0900_bin')
    .replace('create or replace procedure', 'create procedure if not exists')
    .replace(
      /^create sequence if not exists (\w+)/,
      'create table if not exists $1 (id bigint not null auto_increment primary key)',
    )
}

/** @param loops the columns of each loop over a query, in order of appearance: `'id bigint, due int'`. */
export function toMysqlProcedure(text: string, loops: readonly string[]): string {
  // `stored` is a reserved word in MySQL. Without an alias, the quotes would become part of the column's name.
  const quoted = text
    .replace('select stored;', 'select stored as stored;')
    .replace(/\bstored\b/g, '`stored`')
  return toMysqlStatement(rewriteSequences(rewriteForLoops(quoted, loops)))
}

/** A sequence is an `auto_increment` table that stays empty. The server keeps its counter across restarts. */
const rewriteSequences = (text: string): string =>
  text.replace(
    /\b((?:update|set) [^;]*?)nextval\((\w+)\)/g,
    'insert into $2 () values (); delete from $2 where id = last_insert_id();\n    $1last_insert_id()',
  )

const loopHead = /\bfor (\w+) in (?:\((select\b[^;]*?)\)|([^;]+?) \.\. ([^;]+?))\s+do\b/g
const loopEnd = 'end for;'

/** The last head in the text belongs to a loop that contains no other, so loops are rewritten from last to first. */
function rewriteForLoops(text: string, loops: readonly string[]): string {
  const heads = [...text.matchAll(loopHead)]
  const columnLists = [...loops]
  if (heads.filter(([, , query]) => query !== undefined).length !== loops.length) {
    throw new Error(`expected one entry of "loops" for each loop over a query in: ${text}`)
  }
  let result = text
  for (const { 0: head, 1: name = '', 2: query, 3: first, 4: last, index } of heads.reverse()) {
    const end = result.indexOf(loopEnd, index)
    const body = result.slice(index + head.length, end)
    const loop =
      query === undefined
        ? `begin
    declare ${name} bigint default ${first};
    while ${name} <= ${last} do${body}  set ${name} = ${name} + 1;
    end while;
  end;`
        : cursorLoop(name, query, columnLists.pop() ?? '', body)
    result = result.slice(0, index) + loop + result.slice(end + loopEnd.length)
  }
  return result
}

/** The handler covers only the fetch, because a `select … into` without rows in the body would also trigger it. */
function cursorLoop(row: string, query: string, columns: string, body: string): string {
  const declarations = columns.split(/,\s*(?=[a-z])/).map((column) => `${row}_${column}`)
  const variables = declarations.map((declaration) => declaration.split(' ')[0])
  return `begin
    ${declarations.map((declaration) => `declare ${declaration};`).join('\n    ')}
    declare ${row}_is_over boolean default false;
    declare ${row}_cursor cursor for ${query};
    open ${row}_cursor;
    ${row}_loop: loop
      begin
        declare continue handler for not found set ${row}_is_over = true;
        fetch ${row}_cursor into ${variables.join(', ')};
      end;
      if ${row}_is_over then leave ${row}_loop; end if;${body.replace(new RegExp(`\\b${row}\\.(?=\\w)`, 'g'), `${row}_`)}end loop;
    close ${row}_cursor;
  end;`
}
