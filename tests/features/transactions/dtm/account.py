"""An account service on DTM's unchanged SDK. It knows nothing of Holdfast."""
import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlparse

import pymysql
from dtmcli import barrier, tcc, utils

DATABASE = urlparse(sys.argv[1])
MOVES = {
    "try": ("free", "held"),
    "confirm": ("held", "spent"),
    "cancel": ("held", "free"),
    "action": ("free", "spent"),
    "compensate": ("spent", "free"),
}


def move(cursor, op, payment):
    source, target = MOVES[op]
    sql = f"""UPDATE account SET {source} = {source} - %(cents)s, {target} = {target} + %(cents)s
              WHERE name = %(name)s AND {source} >= %(cents)s"""
    if cursor.execute(sql, {"name": payment["name"], "cents": payment["cents"]}) == 0:
        raise utils.DTMFailureError("insufficient funds")


def serve(path, query, payment):
    op = query["op"]
    if op == "try" and "fee" in payment:
        nested = tcc.tcc_from_req(query["dtm"], query["gid"], query["branch_id"])
        url = payment["fee"]["url"]
        nested.call_branch(payment["fee"], url, url, url)
    with pymysql.connect(
        host=DATABASE.hostname,
        port=DATABASE.port,
        user=DATABASE.username,
        password=DATABASE.password or "",
        database=DATABASE.path[1:],
        ssl_disabled=True,
    ) as connection:
        if path == "/without-barrier":
            move(connection.cursor(), op, payment)
            connection.commit()
        else:
            guard = barrier.BranchBarrier(query["trans_type"], query["gid"], query["branch_id"], op)
            guard.call(connection.cursor(), lambda cursor: move(cursor, op, payment))


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        url = urlparse(self.path)
        try:
            payment = json.loads(self.rfile.read(int(self.headers["content-length"])))
            serve(url.path, dict(parse_qsl(url.query)), payment)
            status, body = 200, {"dtm_result": "SUCCESS"}
        except utils.DTMFailureError as error:
            status, body = 409, {"dtm_result": "FAILURE", "message": str(error)}
        except Exception as error:
            status, body = 500, {"message": repr(error)}
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(server.server_port, flush=True)
sys.stdout = open(os.devnull, "w")  # the SDK prints each statement
threading.Thread(target=server.serve_forever, daemon=True).start()
sys.stdin.read()  # ends with the test's process
