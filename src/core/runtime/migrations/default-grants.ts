/**
 * Revokes what default privileges on Postgres have given everyone on Holdfast's objects. Supabase serves the tables of `anon` and
 * `authenticated` to anyone with the project's public key.
 *
 * A grant on a table counts as a default one if it equals the default privileges, or is `ALL` for one of these two roles. Other
 * grants are explicit and stay, and so do the sequences and routines of a role that has one.
 */

/** The statements that this role may run. Those for tables come first, because the others depend on their result. */
const revocations = `WITH open_role (id, name) AS (
    SELECT 0::oid, 'PUBLIC' UNION ALL
    SELECT oid, rolname::text FROM pg_roles WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user
  ), object (kind, name, id, owner, space, acl) AS (
    SELECT CASE relkind WHEN 'S' THEN 'S' ELSE 'r' END, relname, oid, relowner, relnamespace, relacl FROM pg_class
      WHERE starts_with(relname, 'holdfast_') AND relkind IN ('r', 'p', 'v', 'S') AND relacl IS NOT NULL AND pg_table_is_visible(oid)
    UNION ALL SELECT 'f', proname, oid, proowner, pronamespace, proacl FROM pg_proc
      WHERE starts_with(proname, 'holdfast_') AND proacl IS NOT NULL AND pg_function_is_visible(oid)
  ), granted AS (
    SELECT kind, name, id, owner, space, grantee, array_agg(privilege_type ORDER BY privilege_type) AS rights
    FROM object, aclexplode(acl) WHERE grantor = owner AND grantee <> owner GROUP BY 1, 2, 3, 4, 5, 6
  ), preset AS (
    SELECT defaclobjtype::text AS kind, defaclnamespace AS space, grantee, array_agg(privilege_type ORDER BY privilege_type) AS rights
    FROM pg_default_acl, aclexplode(defaclacl)
    -- Unless they name a schema, the default privileges for functions list PUBLIC only because Postgres does.
    WHERE grantee IN (SELECT id FROM open_role) AND (defaclobjtype, defaclnamespace, grantee) <> ('f', 0, 0)
    GROUP BY defaclrole, 1, 2, 3
  ), reader AS (SELECT DISTINCT grantee FROM granted WHERE kind = 'r')
  SELECT kind, CASE WHEN kind <> 'f' THEN format('REVOKE ALL ON %s FROM %s CASCADE', g.id::regclass, r.name)
    ELSE concat(
      (SELECT string_agg(format('GRANT EXECUTE ON ROUTINE %s TO %s; ', g.id::regprocedure, grantee::regrole), '') FROM reader WHERE r.id = 0),
      format('REVOKE ALL ON ROUTINE %s FROM %s CASCADE', g.id::regprocedure, r.name)) END AS statement
  FROM granted g JOIN open_role r ON r.id = g.grantee
  WHERE pg_has_role(owner, 'USAGE') AND (kind = 'r' OR r.id NOT IN (SELECT grantee FROM reader))
    -- The triggers of broadcast tables need this one under every role.
    AND (g.name, r.id) <> ('holdfast_shard_row_lastval', 0)
    AND (r.id <> 0 AND (kind <> 'r' OR 'TRUNCATE' = ANY(rights)) OR EXISTS (
      SELECT FROM preset p WHERE p.kind = g.kind AND p.space IN (0, g.space)
        AND (p.kind = 'f' OR p.grantee = g.grantee AND p.rights = g.rights)))`

export const hasDefaultGrantsSql: string = `EXISTS (${revocations})`

/** A block of PL/pgSQL. */
export const revokeDefaultGrantsBlock: string = `DECLARE next_kind text; command text; BEGIN
FOREACH next_kind IN ARRAY '{r,S,f}'::text[] LOOP
  FOR command IN SELECT statement FROM (${revocations}) AS revocations WHERE kind = next_kind LOOP
    EXECUTE command;
  END LOOP;
END LOOP;
END;`
