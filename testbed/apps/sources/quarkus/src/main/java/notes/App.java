package notes;

import io.quarkus.runtime.Shutdown;
import jakarta.ws.rs.*;
import jakarta.ws.rs.core.*;
import java.sql.SQLException;
import javax.sql.DataSource;

@Path("/")
public class App {
    private final Notes notes;

    App(DataSource source) {
        notes = new Notes(source::getConnection);
    }

    @GET
    @Produces(MediaType.TEXT_HTML)
    public String page() throws SQLException {
        return notes.page();
    }

    @POST
    public Response save(@FormParam("text") String text, @Context UriInfo address) throws SQLException {
        notes.add(text);
        return Response.seeOther(address.getBaseUri()).build();
    }

    @GET
    @Path("slow")
    public String slow() throws InterruptedException {
        return Notes.slow();
    }

    @Shutdown
    void close() {
        System.out.println("cleanup finished");
    }
}
