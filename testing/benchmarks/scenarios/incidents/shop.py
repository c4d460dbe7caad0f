"""The services of a small shop. `python shop.py NAME` runs one. All its spans come from automatic instrumentation.

    frontend -> catalog  -> PostgreSQL `products`, inventory, pricing
             -> cart     -> Redis, inventory, pricing
             -> checkout -> PostgreSQL `orders`, cart, inventory, payment
    inventory -> PostgreSQL `stock`
    pricing   -> Redis

The variable SHOP_SETTINGS has the addresses, and the path of a file that switches on bugs while it exists.
"""

import contextlib
import hashlib
import json
import os
import queue
import random
import sys
import threading
import time
from pathlib import Path

import flask
import psycopg2
import redis
import requests
import waitress

NAME = sys.argv[1]
SETTINGS = json.loads(os.environ["SHOP_SETTINGS"])
HOSTS, PORT = SETTINGS["hosts"], SETTINGS["port"]
CALL_TIMEOUT_SECONDS = 5 if NAME == "frontend" else 3
POOL_SIZE, POOL_TIMEOUT_SECONDS = 3, 2

SERVICES = [
    flask.Flask(name) for name in ("frontend", "catalog", "cart", "checkout", "inventory", "pricing", "payment")
]
frontend, catalog, cart, checkout, inventory, pricing, payment = SERVICES
session = requests.Session()
session.trust_env = False
cache = redis.Redis(HOSTS["cache"], PORT, socket_timeout=2, decode_responses=True)
# The idle connections to the service's database. None stands for one that has not been opened.
pool = queue.LifoQueue()


@frontend.get("/categories/<int:category>")
def category_page(category):
    return render(call("GET", "catalog", f"/categories/{category}"), 6)


@frontend.get("/products/<int:product>")
def product_page(product):
    return render(call("GET", "catalog", f"/products/{product}"), 3)


@frontend.route("/cart/<int:customer>", methods=["GET", "POST"])
def cart_page(customer):
    return render(call(flask.request.method, "cart", f"/carts/{customer}"), 2)


@frontend.route("/orders/<int:customer>", methods=["GET", "POST"])
def orders_page(customer):
    return render(call(flask.request.method, "checkout", f"/orders/{customer}"), 3)


@catalog.get("/categories/<int:category>")
def list_products(category):
    products = [row[0] for row in query("products", "SELECT id FROM products WHERE category = %s", category)]
    if "n_plus_one_queries" in flask.g.bugs:
        names = [query("products", "SELECT name FROM products WHERE id = %s", product) for product in products]
    else:
        names = query("products", "SELECT name FROM products WHERE id = ANY(%s)", products)
    if page_size := flask.g.bugs.get("n_plus_one_calls"):
        prices = [call("GET", "pricing", "/prices", [product]) for product in products[:page_size]]
    else:
        prices = call("GET", "pricing", "/prices", products)
    return {"names": names, "prices": prices, "stock": optional_stock(products)}


@catalog.get("/products/<int:product>")
def show_product(product):
    name = query("products", "SELECT name FROM products WHERE id = %s", product)
    return {"name": name, "price": call("GET", "pricing", "/prices", [product]), "stock": optional_stock([product])}


@cart.get("/carts/<int:customer>")
def show_cart(customer):
    products = cache.lrange(f"cart:{customer}", 0, 4) or [customer]
    return {"products": products, "total": sum(call("GET", "pricing", "/prices", products))}


@cart.post("/carts/<int:customer>")
def add_to_cart(customer):
    product = random.randrange(1000)
    stock = call("GET", "inventory", "/stock", [product])
    return {"stock": stock, "size": cache.lpush(f"cart:{customer}", product)}


@checkout.get("/orders/<int:customer>")
def list_orders(customer):
    orders = [row[0] for row in query("orders", "SELECT id FROM orders WHERE customer = %s", customer)]
    if "n_plus_one_queries" in flask.g.bugs:
        return [query("orders", "SELECT total FROM orders WHERE id = %s", order) for order in orders]
    return query("orders", "SELECT total FROM orders WHERE id = ANY(%s)", orders)


@checkout.post("/orders/<int:customer>")
def place_order(customer):
    content = call("GET", "cart", f"/carts/{customer}")
    call("POST", "inventory", "/reservations", content["products"])
    call("POST", "payment", "/charges")
    insert = "INSERT INTO orders (customer, total) VALUES (%s, %s) RETURNING id"
    return query("orders", insert, customer, content["total"])


@inventory.get("/stock")
def show_stock():
    return query("stock", "SELECT product, quantity FROM stock WHERE product = ANY(%s)", requested_products())


@inventory.post("/reservations")
def reserve():
    update = "UPDATE stock SET quantity = quantity - 1 WHERE product = ANY(%s) RETURNING quantity"
    return query("stock", update, requested_products())


@pricing.get("/prices")
def show_prices():
    products = requested_products()
    cached = cache.mget([f"price:{product}" for product in products])
    if None in cached:
        compute(2)
        cache.set(f"price:{products[0]}", 1, ex=60)
    return [1 + product % 90 for product in products]


@payment.post("/charges")
def charge():
    compute(8)
    time.sleep(0.04 * random.lognormvariate(0, 0.4))  # This stands for a bank whose client has no instrumentation.
    return {"paid": True}


def requested_products():
    return flask.request.args.getlist("product", int)


def optional_stock(products):
    """The catalog shows products without their stock if the inventory fails."""
    with contextlib.suppress(requests.RequestException):
        return call("GET", "inventory", "/stock", products)


def render(content, milliseconds):
    compute(milliseconds)
    return content


def compute(milliseconds):
    """Uses about this much CPU time."""
    end = time.thread_time() + milliseconds / 1000 * random.lognormvariate(0, 0.3)
    while time.thread_time() < end:
        hashlib.sha256(bytes(50_000))


def call(method, service, path, products=()):
    url = f"http://{HOSTS[service]}:{PORT}{path}"
    response = session.request(method, url, params={"product": products}, timeout=CALL_TIMEOUT_SECONDS)
    response.raise_for_status()
    return response.json()


def query(database, statement, *values):
    connection = pool.get(timeout=POOL_TIMEOUT_SECONDS)
    try:
        if connection is None or connection.closed:
            name = f"{database}-{SETTINGS['suffix']}"
            connection = psycopg2.connect(host=HOSTS[database], port=PORT, dbname=name, user="shop", sslmode="disable")
            connection.autocommit = True
        with connection.cursor() as cursor:
            cursor.execute(statement, values)
            return cursor.fetchall()
    finally:
        if seconds := flask.g.bugs.get("hold_connections"):
            threading.Timer(seconds, pool.put, [connection]).start()
        else:
            pool.put(connection)


def apply_bugs():
    """Runs before each request. A bug applies to one route if the file names its function, and otherwise to all."""
    try:
        bugs = json.loads(Path(SETTINGS["bugs"]).read_text())
    except FileNotFoundError:
        bugs = {}
    flask.g.bugs = bugs if bugs.get("route") in (None, flask.request.endpoint) else {}
    compute(1 + flask.g.bugs.get("compute_ms", 0))
    if seconds := flask.g.bugs.get("wait_seconds"):
        time.sleep(seconds * random.lognormvariate(0, 0.3))
    if random.random() < flask.g.bugs.get("error_share", 0):
        raise KeyError("currency")


def main():
    [service] = [service for service in SERVICES if service.name == NAME]
    service.before_request(apply_bugs)
    for _ in range(POOL_SIZE):
        pool.put(None)
    waitress.serve(service, host=SETTINGS["listen"], port=PORT, threads=16)


if __name__ == "__main__":
    main()
