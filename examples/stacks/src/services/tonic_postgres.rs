//! tonic and tokio-postgres.

use deadpool_postgres::{Manager, Pool};
use idem::{
    BoxError, Operation, Policy, Scope, engine::Completed, outbox::Message, postgres::driver::TokioPostgres,
};
use stacks::grpc;
use tokio::net::TcpListener;
use tonic::{
    Code, Request, Response, Status,
    transport::{Server, server::TcpIncoming},
};

use crate::shop::{ACCOUNT, Shop};

include!(concat!(env!("OUT_DIR"), "/shop.Shop.rs"));

const CHARGE: &str = "shop.Shop/Charge";

#[derive(prost::Message)]
pub struct Order {
    #[prost(string, tag = "1")]
    item: String,
}

#[derive(prost::Message)]
pub struct Receipt {
    #[prost(string, tag = "1")]
    charge: String,
}

#[derive(Clone)]
struct Service {
    shop: Shop,
    pool: Pool,
}

impl Service {
    async fn sell(self, mut op: Operation, order: Order) -> Result<Completed, BoxError> {
        if order.item.is_empty() {
            return Ok(op.complete(grpc::refusal(Code::NotFound, "no such item")?).await?);
        }
        let charge = self.shop.charge_card(&mut op).await?;
        let mut tx = self.shop.store.begin_with(TokioPostgres::begin(self.pool.get(), |it| it), op).await?;
        let insert = "INSERT INTO orders (item, charge) VALUES ($1, $2)";
        tx.client().execute(insert, &[&order.item, &charge]).await?;
        tx.emit(Message::json("order.charged", &charge)?).await?;
        Ok(tx.complete(grpc::reply(&Receipt { charge })?).await?)
    }
}

#[tonic::async_trait]
impl shop_server::Shop for Service {
    async fn charge(&self, request: Request<Order>) -> Result<Response<Receipt>, Status> {
        let scope = Scope::new(ACCOUNT).map_err(|_| Status::unauthenticated("no account"))?;
        let service = self.clone();
        let work = |op, order| service.sell(op, order);
        grpc::unary(&self.shop.engine, &Policy::default(), scope, CHARGE, request, work).await
    }
}

pub async fn serve(shop: Shop, url: &str, listener: TcpListener) -> Result<(), BoxError> {
    let pool = Pool::builder(Manager::new(url.parse()?, tokio_postgres::NoTls)).build()?;
    let service = Service { shop: shop.clone(), pool };
    let own = service.clone();
    let finisher =
        grpc::finisher(&shop.engine, Policy::default(), move |op, order| own.clone().sell(op, order));
    let mut background = idem::service::Service::new(&shop.engine, &shop.store, ());
    background.worker(|worker| worker.finish(CHARGE, finisher));
    // Another program publishes the events.
    background.without_relay().start();
    let service = shop_server::ShopServer::new(service);
    Ok(Server::builder().serve_with_incoming(service, TcpIncoming::from(listener)).await?)
}
